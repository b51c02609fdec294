package session

import (
	"testing"

	"github.com/weir-agent/weir/weida/wire"
)

func TestLateFrameDoesNotUndoALaterOne(t *testing.T) {
	var r recentChanges
	a, b := wire.Subscription{Endpoint: "/p", Filter: "a"}, wire.Subscription{Endpoint: "/p", Filter: "b"}
	if r.outdated(a, 5) || !r.outdated(a, 4) || r.outdated(b, 3) || r.outdated(a, 6) || !r.outdated(a, 5) {
		t.Errorf("wrong order: %v", r)
	}
}
