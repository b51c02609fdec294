package weidasource

import (
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/weidasink"
)

func TestAnOrderedBatchEndsAtTheFirstRefusal(t *testing.T) {
	h := startHub(t, Options{Anybody: true})
	edge := newEdge(t, weidasink.Options{URL: h.URLs()[0]})
	records := acked(1, "a", "b", "/without/a/sink", "c", "/v1/traces")
	out := edge.Deliver(t.Context(), sinks.Batch{Records: records, KeepOrder: true})
	refused := out[2].Verdict == sinks.Retry && !out[2].Unsent
	if out[1].Verdict != sinks.Delivered || !refused || !out[3].Unsent || !out[4].Unsent {
		t.Errorf("outcomes: %+v", out)
	}
	wantSame(t, h.synced(t), records[:2])
}

// The runs of an ordered batch could otherwise lie in two files, of which only the first fails.
func TestAnOrderedBatchEndsAtAFailedSync(t *testing.T) {
	h := openHub(t, vfstest.NewDisk())
	s := newStore(h.wiring())
	must(s.append(through("north", series(1, 3, 100, "x"))).wait())
	h.faults.Add(vfstest.Fault{
		Kinds: vfstest.SyncData, Name: "shard_00/seg_*", Err: syscall.EIO, Drop: true, Sticky: true,
	})
	records := through("north", series(pageRecords-1, pageRecords+1, 100, "x"))
	a := s.appendBatch(records, true)
	if _, err := a.wait(); err == nil || len(a.runs) != 1 || len(a.failed) != len(records) {
		t.Errorf("%d runs were appended, and %d records have failed: %v", len(a.runs), len(a.failed), err)
	}
}
