package weidasink

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/inorder"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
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

// sendBatches sends the records that have no outcome yet, in as few batches as the limits allow, until one fails.
// It reports whether the peer understands batches.
func (a *attempt) sendBatches() (understood bool) {
	records, places := a.outgoing()
	for len(records) > 0 && a.stop.Load() == nil {
		n, confirm, refused, err := a.sendFirst(records)
		if errors.Is(err, errNoBatches) {
			return false
		}
		a.batch.Progress()
		a.timer.Start(time.Now())
		if err != nil {
			a.conclude(places[:n], a.sink.batchOutcome(err, n))
			break
		}
		a.conclude(places[:n], a.sink.confirmOutcome(confirm))
		for _, r := range refused {
			a.conclude(places[r.First:r.First+r.Count], refusalOutcome(r))
		}
		if a.batch.KeepOrder && len(refused) > 0 {
			a.conclude(places[refused[0].First+1:n], inorder.Skipped())
		}
		records = records[n:]
		places = places[n:]
	}
	return true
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

// sendFirst sends the first n records as one batch, and returns the answer. n is at least 1.
func (a *attempt) sendFirst(records []uplink.Record) (
	n int, confirm *weida.IncomingMeta, refused uplink.Refusals, err error,
) {
	s := a.sink
	n = min(uplink.Fitting(records), cmp.Or(s.set.MaxInFlight, uplink.MaxRecords))
	if err := a.enterWindow(); err != nil {
		return n, nil, nil, err
	}
	defer s.window.Leave()
	n = s.slowStart.fitting(records[:n]) // only now, because a batch may have been refused during the wait
	if n == 0 {
		n = 1
		confirm, refused, err = a.exchangeAndAdapt(request{records: records[:n], isInquiry: true})
		if err != nil || len(refused) > 0 {
			return n, confirm, refused, err
		}
	}
	confirm, refused, err = a.exchangeAndAdapt(request{records: records[:n], isOrdered: a.batch.KeepOrder && n > 1})
	return n, confirm, refused, err
}

// enterWindow waits until a busy hub has room. That is no stall, because the batches in flight have their own timeouts.
func (a *attempt) enterWindow() error {
	window := &a.sink.window
	for retry := window.Enter(); retry != nil; retry = window.Enter() {
		select {
		case <-retry:
		case <-time.After(min(time.Second, a.sink.set.Timeout/4)):
		case <-a.ctx.Done():
			return context.Cause(a.ctx)
		}
		a.batch.Progress()
		a.timer.Start(time.Now())
	}
	return nil
}

// exchangeAndAdapt is exchangeBatch, and adapts the number and the size of later batches to the answer.
func (a *attempt) exchangeAndAdapt(r request) (*weida.IncomingMeta, uplink.Refusals, error) {
	s := a.sink
	confirm, refused, err := a.exchangeBatch(r)
	if err == nil {
		share, _ := confirm.Extension(uplink.BatchExtension)
		s.window.Resize(share)
		s.needsOrder.Store(uplink.NeedsOrder(share))
		s.slowStart.answered(r.records, refused)
	} else if reply, ok := errors.AsType[*weida.ReplyError](err); ok && reply.Code == uplink.CodeLater {
		s.window.Resize(uplink.Share(1, false))
		s.slowStart.answered(r.records, uplink.Refusals{{Count: len(r.records)}})
	}
	return confirm, refused, err
}

// exchangeBatch sends one batch and reads its confirm. If a stopping node refuses it unread, the next one gets it.
func (a *attempt) exchangeBatch(r request) (*weida.IncomingMeta, uplink.Refusals, error) {
	s := a.sink
	if s.set.MaxInFlight > 0 {
		if s.batchSlots.Acquire(a.ctx, int64(len(r.records))) != nil {
			return nil, nil, context.Cause(a.ctx)
		}
		defer s.batchSlots.Release(int64(len(r.records)))
	}
	meta, body := s.encode(r)
	for tries := 0; ; tries++ {
		t, reply, err := s.requester.Open(a.ctx, meta)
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
		case !refusedUnread(err) || tries == len(s.set.urls):
			return confirm, refused, moreSpecific(unwritten, err)
		}
	}
}

// encode returns the header and the body of a request.
func (s *Sink) encode(r request) (_ weida.Meta, body []byte) {
	var header uplink.Header
	if r.isInquiry {
		header, body = s.codec.Encode(nil)
		header.Inquiry = payloadBytes(r.records)
	} else {
		header, body = s.codec.Encode(r.records)
	}
	header.Ordered = r.isOrdered
	header.Backlog = s.backlog.current.Load()
	s.backlog.told.Store(header.Backlog)
	return weida.Meta{
		ContentType: s.set.ContentType, ContentLen: uint64(len(body)), Topic: s.set.Topic, Needs: header.Needs(),
		Extensions: []weida.Extension{{Key: uplink.BatchExtension, Value: header.String()}},
	}, body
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
