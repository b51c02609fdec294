package shard

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// freshTurns divides the calls of a lane between new records and the backlog, while both are waiting. The first row
// that fits applies:
//
//	the next call is for     if
//	records that have failed there are any, because they have had their turn, and would otherwise lose it
//	the backlog              new records have had freshShare times as much
//	new records              they fill a call, have waited for partialWait, or the backlog has had partialTurns
//	the backlog              otherwise, because a small call can cost the endpoint as much as a full one
type freshTurns struct {
	reader *freshReader
	router *route.Router
	shares map[*lane.Lane]share
}

// share is the account of one lane.
type share struct {
	ahead        int // what new records have had, less freshShare times what the backlog has
	backlogTurns int // since the last call for new records
	lateCalls    int // calls for new records in a row that left late ones waiting
}

const (
	// New records alone could use the whole capacity, and the backlog would never be delivered. The manual promises it
	// a fifth. A share of three to one gives it a quarter of the calls, which leaves room for calls that are not full.
	freshShare = 3
	// Waiting for a full call of new records saves capacity, but delays them. These limit that wait.
	partialTurns = 16
	partialWait  = 700 * time.Millisecond
	// Each rangesPerDoubling double the delay at which the reader skips, so that skips do not use up maxFreshRanges.
	rangesPerDoubling = 40
)

// choose returns the next sub-batch of the lane whose oldest ready one begins the outbox.
func (t *freshTurns) choose(outbox []*subBatch, now time.Time) *subBatch {
	oldest, l := outbox[0], outbox[0].lane
	if !t.reader.enabled || l.Rule().Sequential() || t.router.Plan.ReceiverNeedsOrder() {
		return oldest
	}
	var backlog, fresh *subBatch
	for _, p := range outbox {
		isSendable := p.lane == l && p.stage == ready && !p.batch.Unsaved() && !p.rests(now)
		yields := p.history.Suspect && l.SuspectsYield()
		switch {
		case !isSendable, yields:
		case p.hasFailed():
			return p
		case t.reader.isNew(p):
			fresh = cmp.Or(fresh, p)
		default:
			backlog = cmp.Or(backlog, p)
		}
	}
	if fresh == nil || backlog == nil {
		return cmp.Or(fresh, backlog, oldest)
	}
	s, limit := t.shares[l], l.CallSize(backlog.history)
	ofBacklog := backlog.Slice(0, backlog.Fitting(limit))
	isWorthACall := t.router.Able.OneByOne || 4*fresh.Len() >= 3*ofBacklog.Len() || s.backlogTurns >= partialTurns
	hasWaited := s.backlogTurns > 0 && t.waited(fresh, now) >= partialWait
	if s.ahead < freshShare*t.cost(ofBacklog) && (isWorthACall || hasWaited) {
		return fresh
	}
	return backlog
}

// cost returns how much of the capacity a call takes.
func (t *freshTurns) cost(call source.List) int {
	if t.router.Rates.Bytes > 0 {
		return call.Size().Bytes
	}
	return t.router.Requests(call.Len())
}

func (t *freshTurns) waited(p *subBatch, now time.Time) time.Duration {
	return now.Sub(p.Records[0].Appended) - t.reader.log.Linger()
}

// started counts a call, and has the reader skip if new records cannot keep up.
func (t *freshTurns) started(p *subBatch, outbox []*subBatch, now time.Time) {
	if !t.reader.enabled || p.hasFailed() {
		return
	}
	s := t.shares[p.lane]
	defer func() { t.shares[p.lane] = s }()
	if !t.reader.isNew(p) {
		s.ahead = max(s.ahead-freshShare*t.cost(p.List), 0)
		s.backlogTurns++
		return
	}
	isBacklog := func(q *subBatch) bool { return q.lane == p.lane && q.untried() && !t.reader.isNew(q) }
	if slices.ContainsFunc(outbox, isBacklog) {
		s.ahead += t.cost(p.List)
	}
	s.backlogTurns = 0

	i := slices.IndexFunc(outbox, func(q *subBatch) bool { return q.lane == p.lane && q.untried() && t.reader.isNew(q) })
	if i < 0 || t.waited(outbox[i], now) < lateAfter {
		s.lateCalls = 0
		return
	}
	if t.reader.log.ArrivedLate(&outbox[i].Records[0]) {
		t.reader.passOverLate(now)
		return
	}
	s.lateCalls++
	waited := t.waited(outbox[i], now)
	followsOutage := waited > order.Transient
	if s.lateCalls <= freshShare && !followsOutage {
		return
	}
	if doublings := min(t.reader.ranges(), maxFreshRanges) / rangesPerDoubling; waited >= lateAfter<<doublings {
		s.lateCalls = 0
		t.reader.skip(now)
	}
}
