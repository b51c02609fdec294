package send

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/wait"
)

func TestAWorkerThatLeavesGivesUpItsTurn(t *testing.T) {
	p, now := &Pacer{pace: pace.New(pace.Limits{Requests: 1, RequestsPerShard: 1, Timeout: time.Minute})}, time.Now()
	first, second := wait.NewWaker(), wait.NewWaker()
	start := func(w wait.Waker, shard int) *pace.Permit {
		permit, _ := p.start(w, pace.Lane{Shard: shard}, pace.Delivery, pace.Size{}, 1, now)
		return permit
	}
	permit := start(first, 0)
	start(second, 1)
	now = now.Add(time.Millisecond)
	p.end(first, permit, pace.Answer{Accepted: 1}, now)
	if start(first, 0) != nil {
		t.Fatal("the first worker has taken the second's turn")
	}
	p.leave(second)
	if start(first, 0) == nil {
		t.Error("the first worker waits for one that has left")
	}
}
