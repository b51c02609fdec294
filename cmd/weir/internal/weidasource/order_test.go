package weidasource

import (
	"testing"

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
