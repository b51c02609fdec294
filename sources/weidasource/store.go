package weidasource

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"

	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxPayloadBytes leaves room for the envelope.
	maxPayloadBytes = record.MaxBytes - uplink.MaxEnvelopeBytes
	// runBytes limits an append of several records.
	runBytes = 512 << 10
)

// store appends records to the log, each in its envelope. It is safe for concurrent use.
type store struct {
	downstream Downstream
	maxBytes   func() int64
	owner      string
	plain      place
	requests   storedhttp.Heads[place]
	known      *known
	work       stages.Counter // appends and their waits

	mu      sync.Mutex
	scratch *scratch
}

// scratch is the memory of one append.
type scratch struct {
	digester  digester
	envelopes uplink.Envelopes
	buffer    []byte
	payloads  [][]byte // in buffer
}

// place is the log for a record, or the reason why it has none.
type place struct {
	log      sources.Log
	path     string
	audience audience
	refusal  string
	final    bool // no change at the hub can make it accept the record
}

func newStore(hub Hub) *store {
	placeOf := func(path string) place {
		log := hub.Route(path)
		switch {
		case log == nil:
			return place{refusal: fmt.Sprintf("no sink of the hub takes %.96q: add that to the paths of one", path)}
		case hub.Group == nil:
			return place{log: log, path: path}
		}
		return place{log: log, path: path, audience: audienceOf(hub.Sinks(path))}
	}
	owner := "source.weida " + hub.Name
	s := &store{
		downstream: hub.Downstream, maxBytes: hub.MaxBytes, owner: owner, plain: placeOf(PlainPath),
		known: openKnown(hub, owner), scratch: new(scratch),
	}
	s.requests.Value = func(r *storedhttp.Request) place {
		target, err := url.ParseRequestURI(r.Target)
		if err != nil {
			return place{}
		}
		return placeOf(target.Path)
	}
	return s
}

// placeOf routes a record. hops are those of Downstream.
func (s *store) placeOf(r *uplink.Record, hops []string) place {
	mostBytes := maxPayloadBytes - len(r.Details)
	switch {
	case slices.ContainsFunc(hops, r.Passed):
		return place{refusal: "the weirs form a loop: the hub has forwarded this record before. Change a weida sink's " +
			"url or source list, or give each weir its own key"}
	case len(r.Via) >= uplink.MaxHops*uplink.HopBytes:
		reason := fmt.Sprintf("the record has passed %d weirs, which is the limit", uplink.MaxHops)
		return place{refusal: reason, final: true}
	case len(r.Payload) == 0 || len(r.Payload) > mostBytes:
		reason := fmt.Sprintf("it has %d bytes, and a hub takes 1 to %d", len(r.Payload), mostBytes)
		return place{refusal: reason, final: true}
	case r.Kind == record.KindRequest:
		return cmp.Or(s.requests.Of(r.Payload), place{refusal: "the hub cannot read this stored request: upgrade it"})
	}
	return s.plain
}

// appending is records on their way to the disk. wait must be called.
type appending struct {
	work    *stages.Counter
	refused uplink.Refusals
	runs    []appendedRun
	rest    []uplink.Record // not appended
	err     error           // why
	// failed is set by wait to the records that have to be appended again.
	failed []uplink.Record
}

type appendedRun struct {
	records []uplink.Record
	wait    func() error
}

// wait returns once all records but the refused ones are on stable storage. After an error, all but a.failed are.
func (a *appending) wait() (uplink.Refusals, error) {
	a.work.Begin()
	defer a.work.End()
	err := a.err
	for _, run := range a.runs {
		if runErr := run.wait(); runErr != nil {
			err = runErr
			a.failed = append(a.failed, run.records...)
		}
	}
	a.failed = append(a.failed, a.rest...)
	return a.refused, err
}

// mayRefuseAny reports whether append may refuse one of the records.
func (s *store) mayRefuseAny(records []uplink.Record) bool {
	hops := s.downstream.Hops()
	for i := range records {
		if s.placeOf(&records[i], hops).log == nil || s.isLarge(&records[i]) {
			return true
		}
	}
	return false
}

// largeBytes returns the size above which a record may not fit even after the sinks have caught up.
func (s *store) largeBytes() int64 { return s.maxBytes() / 4 }

func (s *store) isLarge(r *uplink.Record) bool { return int64(len(r.Payload)) > s.largeBytes() }

func doesNotFit(payloadBytes int) string {
	const reason = "a record of %d bytes does not fit into the hub's buffer: raise the hub's wab.max_bytes"
	return fmt.Sprintf(reason, payloadBytes)
}

// append appends records in their order.
func (s *store) append(records []uplink.Record) *appending { return s.appendBatch(records, false) }

// appendBatch is like append. If the batch is ordered, it refuses all records after one that it refuses.
func (s *store) appendBatch(records []uplink.Record, ordered bool) *appending {
	s.work.Begin()
	defer s.work.End()
	a := &appending{work: &s.work}
	hops := s.downstream.Hops()
	for at := 0; at < len(records); {
		if ordered && len(a.refused) > 0 {
			a.refused.Add(at, false, uplink.ErrAfterRefused.Error())
			at++
			continue
		}
		to := s.placeOf(&records[at], hops)
		if to.log == nil {
			a.refused.Add(at, to.final, to.refusal)
			at++
			continue
		}
		run := s.firstRun(records[at:], to, hops)
		var wait func() error
		if run[0].Segment == "" {
			wait, a.err = s.appendByID(to, run[0])
		} else {
			wait, a.err = s.appendByPosition(to, run)
		}
		if errors.Is(a.err, wab.ErrFull) && s.isLarge(&run[0]) { // it is alone in its run, and must not block others
			a.refused.Add(at, false, doesNotFit(len(run[0].Payload)))
			a.err = nil
			at++
			continue
		}
		if a.err != nil {
			a.rest = records[at:]
			break
		}
		wait = sync.OnceValue(wait)
		a.runs = append(a.runs, appendedRun{run, wait})
		at += len(run)
		// After a failed write, the log continues in another file, where the next run would overtake this one.
		if ordered && at < len(records) && wait() != nil {
			a.rest = records[at:]
			break
		}
	}
	return a
}

// firstRun returns the first records that one append can take.
func (s *store) firstRun(records []uplink.Record, to place, hops []string) []uplink.Record {
	if records[0].Segment == "" {
		return records[:1]
	}
	mostBytes := min(runBytes, s.largeBytes())
	size := len(records[0].Payload)
	for n := 1; n < len(records); n++ {
		size += len(records[n].Details) + len(records[n].Payload)
		full := int64(size) > mostBytes
		if full || !follows(&records[n], &records[n-1]) || s.placeOf(&records[n], hops) != to {
			return records[:n]
		}
	}
	return records
}

// appendByID appends a message that has no position. Its id, if it has one, serves as an idempotency key.
func (s *store) appendByID(to place, r uplink.Record) (wait func() error, err error) {
	head := *r.Head
	head.Host = cmp.Or(head.Host, head.Peer, "unknown") // sinks put it into names and labels
	r.Head = &head
	stored := append(new(uplink.Envelopes).Append(nil, &r), r.Payload...)
	if r.ID == (record.ID{}) {
		ticket, err := to.log.Append(record.Durable, stored)
		return ticket.Wait, err
	}
	n := wab.Numbering{Writer: s.writerOf(&r, to.audience), First: 1}
	receipt, err := to.log.AppendNumbered(n, 0, record.Durable, stored)
	return receipt.Wait, err
}

// writerOf returns the name under which the log remembers a message that has an id but no position.
func (s *store) writerOf(r *uplink.Record, to audience) wab.Writer {
	named := func(owner, sender string) wab.Writer {
		// The payload counts too, because the producers of a queue may choose the same ids.
		key := record.ComputeID(sender+" "+string(r.ID[:]), 0, r.Payload)
		return wab.NewWriter(owner, string(key[:]))
	}
	byPeer := named(s.owner+" ids", r.Peer)
	if r.Via == "" {
		return byPeer
	}
	// Version 1.3.0 named every message by its peer. A log that fails here also refuses the message.
	if stored, _ := s.known.log.LastNumber(byPeer, 0); stored > 0 {
		return byPeer
	}
	firstWeir := r.Via[:uplink.HopBytes] // the same on every route
	if to == noAudience {
		return named(s.owner+" forwarded ids", firstWeir)
	}
	return named(fmt.Sprint("source.weida forwarded ids for ", to), firstWeir)
}

// appendByPosition appends those records of a run that the hub has not stored before.
func (s *store) appendByPosition(to place, run []uplink.Record) (wait func() error, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	work := s.scratch
	work.envelop(run)
	d := work.digester.of(run, to.audience)
	c := copies{page: d.page, audience: to.audience, travels: run[0].Via != ""}
	wait, err = s.known.appendNew(to.log, d, c, work.payloads)
	if cap(work.buffer) > 4*runBytes {
		s.scratch = new(scratch)
	}
	return wait, err
}

// envelop sets payloads to the stored forms of the records.
func (s *scratch) envelop(run []uplink.Record) {
	size := 0
	for i := range run {
		size += s.envelopes.Size(&run[i]) + len(run[i].Payload)
	}
	s.buffer = slices.Grow(s.buffer[:0], size)
	s.payloads = s.payloads[:0]
	for i := range run {
		start := len(s.buffer)
		s.buffer = s.envelopes.Append(s.buffer, &run[i])
		s.buffer = append(s.buffer, run[i].Payload...)
		s.payloads = append(s.payloads, s.buffer[start:])
	}
}

// Work shows whether the records that have arrived get stored.
func (s *Source) Work() stages.Work { return s.store.work.Work() }
