package drain

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/schedule"
)

func TestAnotherSendersSuccessIsEvidenceAgainstAParkedRecord(t *testing.T) {
	quiet := stream{number: 1, group: 1}
	for busy, want := range map[stream]bool{{number: 1, group: 2}: true, {number: 2, group: 1}: false} {
		p := &parking{retrier: newWorker(&Drain{}, requeueWorker)}
		p.reset()
		now := time.Now()
		p.add(quiet, []deadletter.Letter{{Parked: true, Attempts: 1, Died: now}}, nil, now)
		success := schedule.Success{Start: now.Add(time.Minute), End: now.Add(time.Minute)}
		p.accepted(busy.in(0), success, false, false)
		if got := p.lanes[quiet.in(0)].queue.LastSuccess() == success; got != want {
			t.Errorf("a success of %+v is a witness: %v, want %v", busy, got, want)
		}
	}
}
