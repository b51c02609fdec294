package engine

import (
	"syscall"
	"testing"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func TestASuccessorWaitsEvenIfOnlySomeLettersAreForIt(t *testing.T) {
	var letters []deadletter.Letter
	for i, kind := range []deadletter.Kind{deadletter.Dead, deadletter.Failed, deadletter.Dead} {
		l := deadletter.Letter{}.As(kind)
		l.Coordinate = record.Coordinate{Segment: "shard_00/segment", Index: uint64(i + 1)}
		l.Payload = []byte("record")
		l.ID = record.ComputeID(l.Segment, l.Index, l.Payload)
		letters = append(letters, l)
	}
	removed := storeWith(t, vfstest.NewDisk(), letters...)
	defer removed.Close()
	e := engineWith(t, storeWith(t, vfstest.NewDisk()), drain.Options{OrderKey: "{.key}"})
	defer e.Close()

	e.holdSuccessors(Queue{Name: "old", Letters: removed}, syscall.ENOSPC)
	if !e.Deliveries[0].awaits("old") {
		t.Error("the sink does not wait for the parked record")
	}
	if !e.Deliveries[0].IsStuck() {
		t.Error("a resume would succeed, although the sink cannot deliver")
	}
}
