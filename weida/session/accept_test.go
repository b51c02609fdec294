package session

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
)

// Streams are served concurrently, and all goroutines exit when the link closes.
func TestStreamsAreServedConcurrently(t *testing.T) {
	const streams = 100
	var serving, together sync.WaitGroup
	together.Add(streams)
	next := 0
	s := streamServer[int]{
		accept: func() (int, error) {
			if next++; next > streams {
				return 0, errors.New("the link has ended")
			}
			return next, nil
		},
		serve: func(int) {
			together.Done()
			together.Wait()
		},
		spawn: serving.Go, crowded: new(atomic.Bool),
	}
	s.run()
	serving.Wait()
}

// On a busy machine, a new goroutine may not run for a long time. Others must not pile up behind it.
func TestGoroutinesThatHaveNotRunCountAsIdle(t *testing.T) {
	for _, crowded := range []bool{false, true} {
		var waiting []func()
		next := 0
		s := streamServer[int]{
			accept: func() (int, error) {
				if next++; next > 100 {
					return 0, errors.New("the link has ended")
				}
				return next, nil
			},
			serve: func(int) {},
			spawn: func(f func()) { waiting = append(waiting, f) }, crowded: new(atomic.Bool),
		}
		s.crowded.Store(crowded)
		s.accepting, s.ended = make(chan struct{}, 1), make(chan struct{})
		s.addWorker()
		for len(waiting) > 0 {
			waiting[0]()
			if len(waiting) > 2 {
				t.Fatalf("%d goroutines exist at once, want 2", len(waiting))
			}
			waiting = waiting[1:]
		}
		if next <= 100 {
			t.Errorf("accepted %d streams, want 100", next)
		}
	}
}
