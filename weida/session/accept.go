package session

import "sync/atomic"

// maxIdle limits the goroutines waiting for a link's next stream. Extra ones exit when they finish.
const maxIdle = 4

// streamServer accepts a link's streams one at a time and serves them concurrently. The goroutine
// that accepts a stream also serves it, while another accepts the next. This avoids a handoff and
// reuses stacks that have already grown.
type streamServer[T any] struct {
	accept func() (T, error)
	serve  func(T)
	spawn  func(f func())

	accepting chan struct{} // semaphore held by the goroutine calling accept
	idle      atomic.Int32
	ended     chan struct{}
}

// run serves until accept fails. Handlers may still be running when it returns.
func (s *streamServer[T]) run() {
	s.accepting, s.ended = make(chan struct{}, 1), make(chan struct{})
	s.spawn(s.work)
	<-s.ended
}

func (s *streamServer[T]) work() {
	for {
		s.idle.Add(1)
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
			s.spawn(s.work)
		}
		<-s.accepting
		s.serve(stream)
		if s.idle.Load() >= maxIdle {
			return
		}
	}
}
