package flow

import (
	"sync"
	"sync/atomic"
	"time"
)

// Limit finds how many requests to keep in flight. More requests help as long as the answers take no
// longer for it, so it compares each answer with the usual time of an endpoint that is not busy:
//
//	the answer                    the limit
//	takes the usual time          grows by one, which doubles it in a round trip
//	takes 1.5 times as long       stays
//	takes under 5 ms              does not grow
//	takes longer, or over 2 s     shrinks by up to a quarter of one
//	is a failure                  returns to Least, and grows slowly beyond half of what it was
//
// The usual time is the lowest moving average since the limit was last at Least.
//
// A Limit is not safe for concurrent use.
type Limit struct {
	Least, Most int

	extra         float64 // the limit is Least + extra
	careful       float64 // the limit from which it grows slowly, or 0
	recent, usual float64 // seconds
}

const (
	// tolerance is the slowdown at which the limit stays.
	tolerance = 1.5
	// slowAnswer is more than any distance explains. An endpoint that takes so long may be working through
	// a queue, and more requests would run into their timeouts.
	slowAnswer = 2 * time.Second
	// nearAnswer is so short that the CPU limits the rate, not the distance. Such times vary widely, and
	// would drive the limit up for nothing.
	nearAnswer = 5 * time.Millisecond
)

// N returns the limit.
func (l *Limit) N() int { return l.Least + int(l.extra) }

// Answered records a request that succeeded while inFlight were running, itself included.
func (l *Limit) Answered(took time.Duration, inFlight int) {
	if 2*inFlight < l.N() || took <= 0 { // the limit held nothing back
		return
	}
	if l.recent == 0 {
		l.recent, l.usual = took.Seconds(), took.Seconds()
	}
	l.recent += (took.Seconds() - l.recent) / 8
	if l.recent < l.usual || l.extra == 0 {
		l.usual = l.recent
	}
	step := min(max(2*(tolerance-took.Seconds()/l.usual), -0.25), 1)
	switch n := float64(l.N()); {
	case took > slowAnswer:
		step = -0.25
	case took < nearAnswer:
		step = min(step, 0)
	case step > 0 && l.careful > 0 && n >= l.careful:
		step /= n
	}
	l.extra = min(max(l.extra+step, 0), float64(l.Most-l.Least))
}

// Failed records a request that the endpoint did not cope with.
func (l *Limit) Failed() {
	if l.N() > l.Least {
		l.careful = float64(l.N()) / 2
	}
	l.extra = 0
}

// Slots is a semaphore whose size follows a Limit. It is safe for concurrent use.
type Slots struct {
	tokens chan struct{} // one for each slot that is in use or withheld
	size   atomic.Int64

	mu       sync.Mutex
	limit    Limit
	withheld int
}

// NewSlots returns a semaphore of least slots that can grow to most.
func NewSlots(least, most int) *Slots {
	s := &Slots{tokens: make(chan struct{}, most), limit: Limit{Least: least, Most: most}, withheld: most - least}
	for range s.withheld {
		s.tokens <- struct{}{}
	}
	s.size.Store(int64(least))
	return s
}

// Acquire returns a channel. Sending to it takes a slot.
func (s *Slots) Acquire() chan<- struct{} { return s.tokens }

// Release returns a slot.
func (s *Slots) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.withheld < s.limit.Most-s.limit.N() {
		s.withheld++
	} else {
		<-s.tokens
	}
}

// Size returns the number of slots. Just after it has shrunk, more can be in use.
func (s *Slots) Size() int { return int(s.size.Load()) }

// Full reports whether Acquire would wait.
func (s *Slots) Full() bool { return len(s.tokens) == cap(s.tokens) }

// Answered records a request that succeeded. Its slot is still in use.
func (s *Slots) Answered(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit.Answered(took, len(s.tokens)-s.withheld)
	s.resize()
}

// Failed records a request that the endpoint did not cope with.
func (s *Slots) Failed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit.Failed()
	s.resize()
}

// resize offers the slots that the limit has gained, and withholds the free ones that it has lost.
func (s *Slots) resize() {
	want := s.limit.Most - s.limit.N()
	s.size.Store(int64(s.limit.N()))
	for ; s.withheld > want; s.withheld-- {
		<-s.tokens
	}
	for ; s.withheld < want; s.withheld++ {
		select {
		case s.tokens <- struct{}{}:
		default:
			return
		}
	}
}
