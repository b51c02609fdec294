package filesource

import (
	"sync"

	"github.com/weir-agent/weir/internal/base/stages"
)

// work counts the rounds of Run and the calls to the file system in them, any of which can hang on a network mount.
type work struct {
	stages.Counter

	mu   sync.Mutex
	path string
}

// visit notes that the next calls concern path, or none if it is empty.
func (w *work) visit(path string) {
	w.Step()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.path = path
}

// Work shows whether the source advances. While it does not, Stats is out of date. weir's own monitoring calls it.
func (s *Source) Work() stages.Work {
	state := s.work.Work()
	s.work.mu.Lock()
	defer s.work.mu.Unlock()
	state.Subject = s.work.path
	return state
}
