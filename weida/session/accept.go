package session

import "sync/atomic"

const (
	// maxIdle limits the goroutines waiting for a link's next stream. Extra ones exit when they finish.
	maxIdle = 4
	// Beyond crowd links, only one goroutine waits: no budget pays for the others' stacks.
	crowd = 64
)

// streamServer accepts a link's streams one at a time and serves them concurrently. The goroutine
// that accepts a stream also serves it, while another accepts the next. This avoids a handoff and
// reuses stacks that have already grown.
type streamServer[T any] struct {
	accept  func() (T, error)
	serve   func(T)
	spawn   func(f func())
	crowded *atomic.Bool

	accepting chan struct{} // semaphore held by the goroutine calling accept
	idle      atomic.Int32
	ended     chan struct{}
}

// run serves until accept fails. Handlers may still be running when it returns.
func (s *streamServer[T]) run() {
	s.accepting, s.ended = make(chan struct{}, 1), make(chan struct{})
	s.addWorker()
	<-s.ended
}

// addWorker starts a goroutine, which counts as idle before it runs.
func (s *streamServer[T]) addWorker() {
	s.idle.Add(1)
	s.spawn(s.work)
}

func (s *streamServer[T]) work() {
	for more := true; more; more = s.becomeIdle() {
		select {
		case s.accepting <- struct{}{}:
		case <-s.ended:
			return
		}
		stream, err := s.accept()
		if err != nil {
			close(s.ended) // the semaphore stays held, so this runs only once
			return
		}
		if s.idle.Add(-1) == 0 {
			s.addWorker()
		}
		<-s.accepting
		s.serve(stream)
	}
}

// becomeIdle counts the caller as idle, unless enough others are.
func (s *streamServer[T]) becomeIdle() bool {
	if idle := s.idle.Load(); idle >= maxIdle || idle > 0 && s.crowded.Load() {
		return false
	}
	s.idle.Add(1)
	return true
}
