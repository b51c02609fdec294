package weidasink

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

// errNoBatches means that the peer takes only single messages.
var errNoBatches = errors.New("the peer takes no batches")

// unsentError is a failure before any part of a batch was sent.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// sendBatches sends the records that have no outcome yet, in as few batches as the limits allow, until one fails.
// It reports whether the peer understands batches.
func (a *attempt) sendBatches() (understood bool) {
	records, places := a.outgoing()
	for len(records) > 0 && a.stop.Load() == nil {
		n := min(uplink.Fitting(records), cmp.Or(a.sink.set.MaxInFlight, uplink.MaxRecords))
		confirm, refused, err := a.exchangeInWindow(records[:n])
		if errors.Is(err, errNoBatches) {
			a.sink.needsOrder.Store(false)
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
		records = records[n:]
		places = places[n:]
	}
	return true
}

func (a *attempt) conclude(places []int, o sinks.Outcome) {
	for _, i := range places {
		a.out[i] = o
	}
	if stopsBatch(o) {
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

// exchangeInWindow is exchangeBatch once a busy hub has room. Waiting for that is no stall, because the batches
// in flight have their own timeouts.
func (a *attempt) exchangeInWindow(records []uplink.Record) (*weida.IncomingMeta, uplink.Refusals, error) {
	window := &a.sink.window
	for retry := window.Enter(); retry != nil; retry = window.Enter() {
		select {
		case <-retry:
		case <-time.After(min(time.Second, a.sink.set.Timeout/4)):
		case <-a.ctx.Done():
			return nil, nil, context.Cause(a.ctx)
		}
		a.batch.Progress()
		a.timer.Start(time.Now())
	}
	defer window.Leave()
	confirm, refused, err := a.exchangeBatch(records)
	if err == nil {
		share, _ := confirm.Extension(uplink.BatchExtension)
		window.Resize(share)
		a.sink.needsOrder.Store(uplink.NeedsOrder(share))
	} else if reply, ok := errors.AsType[*weida.ReplyError](err); ok && reply.Code == uplink.CodeLater {
		window.Resize(uplink.Share(1, false))
	}
	return confirm, refused, err
}

// exchangeBatch sends one batch and reads its confirm. If a stopping node refuses it unread, the next one gets it.
func (a *attempt) exchangeBatch(records []uplink.Record) (*weida.IncomingMeta, uplink.Refusals, error) {
	s := a.sink
	if s.set.MaxInFlight > 0 {
		if s.batchSlots.Acquire(a.ctx, int64(len(records))) != nil {
			return nil, nil, context.Cause(a.ctx)
		}
		defer s.batchSlots.Release(int64(len(records)))
	}
	meta, body := s.encode(records)
	for tries := 0; ; tries++ {
		t, reply, err := s.requester.Open(a.ctx, meta)
		if errors.Is(err, weida.ErrUnsupported) {
			return nil, nil, errNoBatches
		} else if err != nil {
			return nil, nil, unsentError{err}
		}
		unwritten := a.write(t, body) // the reply decides, even so
		confirm, refused, err := readConfirm(reply, len(records))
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

// encode returns the request for a batch.
func (s *Sink) encode(records []uplink.Record) (weida.Meta, []byte) {
	header, body := s.codec.Encode(records)
	header.Backlog = s.backlog.current.Load()
	s.backlog.told.Store(header.Backlog)
	return weida.Meta{
		ContentType: s.set.ContentType, ContentLen: uint64(len(body)), Topic: s.set.Topic, Needs: uplink.TakesRequests,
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
