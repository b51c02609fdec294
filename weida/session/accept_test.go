package session

import (
	"errors"
	"sync"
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
		spawn: serving.Go,
	}
	s.run()
	serving.Wait()
}
