package opening

import (
	"bytes"
	"compress/gzip"
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// observer accepts everything.
type observer struct {
	sinks.Discard
	see func(sinks.Batch)
}

func (o observer) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	o.see(b)
	return o.Discard.Deliver(ctx, b)
}

func compressedRequests(count, size int) (b sinks.Batch) {
	var body bytes.Buffer
	w, _ := gzip.NewWriterLevel(&body, gzip.BestSpeed)
	_, _ = w.Write(bytes.Repeat([]byte("a"), size))
	_ = w.Close()
	payload, _ := storedhttp.Encode(&storedhttp.Request{
		Method: "POST", Target: "/", Header: http.Header{"Content-Encoding": {"gzip"}}, Body: body.Bytes(),
	})
	for range count {
		b.Records = append(b.Records, record.Record{Payload: payload})
	}
	return b
}

func requestTable() *Table { return NewTable(0, []Route{{Source: "http", Form: Request}}) }

func TestABatchIsNotDecompressedAtOnce(t *testing.T) {
	calls := 0
	s := requestTable().Wrap(observer{see: func(sinks.Batch) { calls++ }})
	for _, o := range s.Deliver(t.Context(), compressedRequests(3, maxCallBytes)) {
		if o.Verdict != sinks.Delivered || calls != 3 {
			t.Errorf("%+v in %d calls", o, calls)
		}
	}
}

func TestALargeConversionWaitsForAnotherAndIsNotBlamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, large, proceed := requestTable(), compressedRequests(1, record.MaxBytes), make(chan struct{})
		go table.Wrap(observer{see: func(sinks.Batch) { <-proceed }}).Deliver(t.Context(), large)
		synctest.Wait()
		want := func(b sinks.Batch, outcome sinks.Outcome) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if o := table.Wrap(sinks.Discard{}).Deliver(ctx, b)[0]; o != outcome {
				t.Errorf("got %+v, want %+v", o, outcome)
			}
		}
		want(large, waitedForMemory)
		want(compressedRequests(1, maxCallBytes), sinks.Outcome{Verdict: sinks.Delivered})
		close(proceed)
		want(large, sinks.Outcome{Verdict: sinks.Delivered})
	})
}

func TestTheNeighborsOfAnItemThatIsTooLargeAreDelivered(t *testing.T) {
	var indexes []uint64
	s := requestTable().Wrap(observer{see: func(b sinks.Batch) {
		for _, r := range b.Records {
			indexes = append(indexes, r.Index)
		}
	}})
	export := exportOf(0, "first "+strings.Repeat("<", record.MaxBytes/6)+" third")
	export.Source = 0
	o := s.Deliver(t.Context(), sinks.Batch{Records: []record.Record{export}})[0]
	if !o.Isolated || !strings.HasPrefix(o.Reason, "item 2: its JSON") || len(indexes) != 2 || indexes[1] != 3 {
		t.Errorf("%+v, after delivering %v", o, indexes)
	}
}
