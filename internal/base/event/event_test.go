package event_test

import (
	"sync"
	"testing"

	"github.com/weir-agent/weir/internal/base/event"
)

// Each goroutine waits for the count to reach a different number, and all of them finish.
func TestEveryWaiterSeesEachChange(t *testing.T) {
	var mu sync.Mutex
	var changed event.Event
	count := 0
	const most = 100
	var waiters sync.WaitGroup
	for want := range most + 1 {
		waiters.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for count < want {
				next := changed.Next()
				mu.Unlock()
				<-next
				mu.Lock()
			}
		})
	}
	for range most {
		mu.Lock()
		count++
		changed.Broadcast()
		mu.Unlock()
	}
	waiters.Wait()
}

func TestNextIsOpenUntilItHappens(t *testing.T) {
	var e event.Event
	e.Broadcast() // no waiters yet
	next := e.Next()
	select {
	case <-next:
		t.Fatal("the channel was closed before Broadcast")
	default:
	}
	if e.Next() != next {
		t.Error("two waiters for the same change got different channels")
	}
	e.Broadcast()
	<-next
	if e.Next() == next {
		t.Error("Next returned the same channel after Broadcast")
	}
}
