package wabstore_test

import (
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// Only the first recovery sees that the write was never synced. Later ones find it in a sealed segment.
func TestAMessageThatWasRefusedHalfWrittenIsNotLost(t *testing.T) {
	withBroker(t, 10, func(h *history) {
		h.faults[0].Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "*/seg_*", Err: syscall.ENOSPC, Short: 100})
		h.sent = append(h.sent, &fate{topic: "a", size: 1000})
		if err := h.send(10); err == nil {
			h.Fatal("the message was confirmed")
		}
		for range 3 {
			h.crashAs(false)
			h.wantLost(0, 0)
			if left := len(h.peek(0)); left != 10 {
				h.Fatalf("%d messages are left", left)
			}
		}
	})
}
