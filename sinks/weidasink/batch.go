package weidasink

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/inorder"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/steer"
)

// errNoBatches means that the peer takes only single messages, or no ordered batches.
var errNoBatches = errors.New("the peer takes no batches")

// unsentError is a failure before any part of a batch was sent.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// request is a batch, or an inquiry whether the receiver has room for its only record.
type request struct {
	records   []uplink.Record
	isInquiry bool
	isOrdered bool
}

// sent is a request and its outcome.
type sent struct {
	records int
	confirm *weida.IncomingMeta
	refused uplink.Refusals
	err     error
	result
}

// sendBatches sends the records that have no outcome yet, in as few batches as the limits allow, until one fails. What
// one receiver cannot take now goes on to another. It reports whether the receivers understand batches.
func (a *attempt) sendBatches() (understood bool) {
	records, places := a.outgoing()
	for len(records) > 0 && a.stop.Load() == nil {
		s := a.sendFirst(records)
		if errors.Is(s.err, errNoBatches) {
			return false
		}
		a.batch.Progress()
		a.timer.Start(time.Now())
		if a.handsOver(s) {
			a.concludeStored(places, s)
			records, places = a.outgoing()
			continue
		}
		a.concludeAll(places[:s.records], s)
		records = records[s.records:]
		places = places[s.records:]
		// The drain waits instead of this call, and so learns what has been delivered.
		if s.isFull && !s.hasAlternative {
			a.stop.CompareAndSwap(nil, &sinks.Outcome{Verdict: sinks.Retry, Reason: "the receiver is full"})
		} else if a.batch.Stopping() {
			a.stop.CompareAndSwap(nil, &sinks.Outcome{Verdict: sinks.Retry, Reason: "the call was ended early"})
		}
	}
	return true
}

// handsOver reports whether the records that were not stored go to another receiver within this attempt.
func (a *attempt) handsOver(s sent) bool {
	isRefused := s.err != nil || len(s.refused) > 0 || s.isFailing
	hasFinal := slices.ContainsFunc(s.refused, func(r uplink.Refusal) bool { return r.Final })
	isReceiversFault := s.isFull || s.isFailing
	isRetryable := isRefused && !hasFinal
	othersMayAccept := isReceiversFault && isRetryable && s.hasAlternative
	wasNotRead := refusedUnread(s.err) || errors.Is(s.err, errLinkGone)
	mayHelp := othersMayAccept || wasNotRead
	if !mayHelp || a.handovers >= len(a.sink.set.urls) {
		return false
	}
	a.handovers++
	return true
}

// concludeStored sets the outcomes of the records that the receiver has not refused.
func (a *attempt) concludeStored(places []int, s sent) {
	if s.err != nil || s.isFailing {
		return
	}
	isRefused := make([]bool, s.records)
	for _, r := range s.refused {
		for i := range r.Count {
			isRefused[r.First+i] = true
		}
	}
	outcome := a.sink.confirmOutcome(s.confirm)
	for i := range isRefused {
		if isRefused[i] && a.batch.KeepOrder {
			return
		}
		if !isRefused[i] {
			a.conclude(places[i:i+1], outcome)
		}
	}
}

// concludeAll sets the outcomes of all records of a request.
func (a *attempt) concludeAll(places []int, s sent) {
	if s.err != nil {
		a.conclude(places, a.sink.batchOutcome(s.err, s.records))
		return
	}
	a.conclude(places, a.sink.confirmOutcome(s.confirm))
	for _, r := range s.refused {
		a.conclude(places[r.First:r.First+r.Count], refusalOutcome(r))
	}
	if a.batch.KeepOrder && len(s.refused) > 0 {
		a.conclude(places[s.refused[0].First+1:], inorder.Skipped())
	}
}

func (a *attempt) conclude(places []int, o sinks.Outcome) {
	for _, i := range places {
		a.out[i] = o
	}
	breaksOrder := a.batch.KeepOrder && o.Verdict != sinks.Delivered
	if stopsBatch(o) || breaksOrder {
		a.stop.CompareAndSwap(nil, &o)
	}
}

// outgoing returns the records that have no outcome yet, and their places in the attempt.
func (a *attempt) outgoing() (records []uplink.Record, places []int) {
	records = make([]uplink.Record, 0, len(a.out))
	places = make([]int, 0, len(a.out))
	var head *uplink.Head
	var last *record.Record
	for i := range a.batch.Records {
		if a.out[i].Verdict != sinks.Invalid {
			continue
		}
		r := &a.batch.Records[i]
		if last == nil || r.Origin != last.Origin || r.Segment != last.Segment {
			head = headOf(r)
		}
		last = r
		out := uplink.Record{Head: head, Index: r.Index, ID: r.ID, Payload: r.Payload}
		if !r.Appended.IsZero() {
			out.Appended = r.Appended.UnixNano()
		}
		if head.HasDetails {
			out.Details = field.TimeAndPlaces(r.Details, uplink.MaxDetailsBytes)
		}
		records = append(records, out)
		places = append(places, i)
	}
	return records, places
}

// headOf names the segment only if the id follows from it. A program that calls the sink itself may have any ids.
func headOf(r *record.Record) *uplink.Head {
	if r.Origin == nil {
		return new(uplink.Head)
	}
	head := &uplink.Head{Origin: *r.Origin}
	head.Peer = "" // the receiver goes by our key
	head.HasDetails = head.Kind == record.KindPayload && r.Details != nil
	if !head.NoPosition {
		head.Segment = r.Segment
	}
	return head
}

// sendFirst sends at least the first record as one batch, or finds that its receiver has no room for it.
func (a *attempt) sendFirst(records []uplink.Record) (s sent) {
	table := a.sink.receivers
	records = records[:min(uplink.Fitting(records), cmp.Or(a.sink.set.MaxInFlight, uplink.MaxRecords))]
	t, err := a.awaitTurn(records)
	if err != nil {
		return sent{records: len(records), err: unsentError{err}}
	}
	if t.isInquiry {
		s.confirm, s.refused, s.err = a.exchangeBatch(t.link, request{records: t.records, isInquiry: true})
		if s.err == nil && len(s.refused) == 0 {
			table.offered(t, roomOf(s.confirm), records, time.Now())
		}
	}
	if !t.isInquiry {
		isOrdered := a.batch.KeepOrder && len(t.records) > 1
		s.confirm, s.refused, s.err = a.exchangeBatch(t.link, request{records: t.records, isOrdered: isOrdered})
	}
	s.records = len(t.records)
	s.result = a.sink.finish(t, s.confirm, s.refused, s.err)
	return s
}

// finish ends a turn with the outcome of its request, and logs if records go elsewhere from now on.
func (s *Sink) finish(t *turn, confirm *weida.IncomingMeta, refusals uplink.Refusals, err error) result {
	a := s.answerOf(t.link, confirm, refusals, err)
	res := s.receivers.finish(t, a, time.Now())
	log := s.log.Load()
	if log != nil && res.becameFull && res.hasAlternative {
		log.Warn("a receiver refuses records, so they go to the others", "url", t.link.URL, "reason", a.reason)
	}
	if log != nil && res.formerHome != "" {
		log.Warn("ordered records go to another receiver, and may overtake those that the former one still has",
			"url", t.link.URL, "former", res.formerHome)
	}
	return res
}

// awaitTurn waits until a receiver may get a batch of the first records, or a single message if there are none. That is
// no stall, because the requests in flight have their own timeouts.
func (a *attempt) awaitTurn(records []uplink.Record) (_ *turn, err error) {
	for {
		next := a.sink.receivers.plan(records, a.isOrdered(), time.Now())
		switch {
		case next.turn != nil:
			return next.turn, nil
		case next.lacksLink:
			_, err = a.sink.links(a.ctx)
		case next.replace != "":
			err = a.sink.replaceLink(a.ctx, next.replace)
		default:
			err = a.await(next)
		}
		if err != nil {
			return nil, err
		}
		a.sink.maintain()
		a.batch.Progress()
		a.timer.Start(time.Now())
	}
}

// await waits as next says, but for at most a second, in which a link may have come up or a rest may have ended.
func (a *attempt) await(next step) error {
	wait := min(time.Second, a.sink.set.Timeout/4)
	if !next.retryAt.IsZero() {
		wait = min(wait, time.Until(next.retryAt))
	}
	select {
	case <-next.changed:
	case <-time.After(wait):
	case <-a.ctx.Done():
		return context.Cause(a.ctx)
	}
	return nil
}

// exchangeBatch sends one request over link, and reads its confirm.
func (a *attempt) exchangeBatch(link steer.Link, r request) (*weida.IncomingMeta, uplink.Refusals, error) {
	s := a.sink
	if s.set.MaxInFlight > 0 {
		if s.batchSlots.Acquire(a.ctx, int64(len(r.records))) != nil {
			return nil, nil, unsentError{context.Cause(a.ctx)}
		}
		defer s.batchSlots.Release(int64(len(r.records)))
	}
	meta, body := s.encode(link, r)
	if order := a.order(); order.IsSet() {
		meta.Extensions = append(meta.Extensions, weida.Extension{Key: uplink.OrderExtension, Value: order.String()})
	}
	t, reply, err := s.openOn(a.ctx, link, meta)
	if errors.Is(err, weida.ErrUnsupported) {
		return nil, nil, errNoBatches
	} else if err != nil {
		return nil, nil, unsentError{err}
	}
	unwritten := a.write(t, body) // the reply decides, even so
	confirm, refused, err := readConfirm(reply, len(r.records))
	switch {
	case a.ctx.Err() != nil: // a link that is being torn down is unreliable
		return nil, nil, context.Cause(a.ctx)
	case errors.Is(err, weida.ErrUnsupported): // such as a node whose queue an older node serves
		return nil, nil, errNoBatches
	}
	if err == nil && !r.isInquiry {
		_, isVerified := confirm.Extension(uplink.OrderExtension)
		s.noteOrder(a.order().IsSet() && !isVerified)
	}
	return confirm, refused, moreSpecific(unwritten, err)
}

// encode returns the header and the body of a request.
func (s *Sink) encode(link steer.Link, r request) (_ weida.Meta, body []byte) {
	var header uplink.Header
	if r.isInquiry {
		header, body = s.codec.Encode(nil)
		header.Inquiry = len(r.records[0].Payload)
	} else {
		header, body = s.codec.Encode(r.records)
	}
	header.Ordered = r.isOrdered
	return s.metaOf(link, header, body), body
}

// metaOf returns the metadata of a request over link, which include the backlog.
func (s *Sink) metaOf(link steer.Link, header uplink.Header, body []byte) weida.Meta {
	header.Backlog = s.backlog.Load()
	s.receivers.told(link, header.Backlog, time.Now())
	return weida.Meta{
		ContentType: s.set.ContentType, ContentLen: uint64(len(body)), Topic: s.set.Topic, Needs: header.Needs(),
		Extensions: []weida.Extension{{Key: uplink.BatchExtension, Value: header.String()}},
	}
}

func readConfirm(reply *weida.ReplyStream, records int) (*weida.IncomingMeta, uplink.Refusals, error) {
	in, err := reply.Recv()
	if err != nil {
		return nil, nil, err
	}
	defer in.Close()
	if _, ofBatch := in.Meta().Extension(uplink.BatchExtension); !ofBatch {
		return new(weida.IncomingMeta), nil, nil // whatever it has confirmed, it is not these records
	}
	payload, err := in.Collect(uplink.MaxConfirmBytes)
	if err != nil {
		return nil, nil, err
	}
	refused, err := uplink.ParseRefusals(payload, records)
	return in.Meta(), refused, err
}
