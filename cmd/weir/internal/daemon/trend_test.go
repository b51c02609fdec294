package daemon

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/history"
)

func TestTheHistoryCountsRecordsFromTheLogAndFromTheDeadLetterQueue(t *testing.T) {
	var tr trend
	now := time.Now()
	tr.measure(&admin.Status{Sinks: []admin.SinkState{{}}}, false, now)
	sink := admin.SinkState{
		Shards:   []admin.SinkShard{{Drain: admin.Drain{Delivered: 10, Failed: 1}}},
		Requeued: admin.Drain{Delivered: 200, Failed: 20},
	}
	s, _ := tr.measure(&admin.Status{Sinks: []admin.SinkState{sink}}, false, now.Add(10*time.Second))
	if s[history.Delivered] != 21 || s[history.Errors] != 21 {
		t.Errorf("got %v records a second and %v errors, want 21 of each", s[history.Delivered], s[history.Errors])
	}
}
