package order

import (
	"sync"
	"sync/atomic"
	"time"
)

// A one-way message waits for the body of its predecessor for bodyTicks ticks, which is a second.
const (
	bodyTick  = 100 * time.Millisecond
	bodyTicks = 10
)

// Line keeps the one-way messages of each link in order while their bodies are read. Its zero value is ready for use.
//
// The later message does the waiting, so a slow body keeps its place for as long as it holds up nothing.
type Line struct {
	mu   sync.Mutex
	last map[<-chan struct{}]*Place // by link
}

// Place is a message's place in a Line.
type Place struct {
	// IsReading is set by the holder while it reads the body. Only in that time can later messages pass it.
	IsReading atomic.Bool

	line *Line
	link <-chan struct{}
	left chan struct{}
}

// Join waits until the link's previous message has left, its body has stalled, or giveUp is closed. If that message has
// not left, passed is a channel that is closed once it does. The caller must call Leave.
func (l *Line) Join(link, giveUp <-chan struct{}) (p *Place, passed <-chan struct{}) {
	p = &Place{line: l, link: link, left: make(chan struct{})}
	l.mu.Lock()
	if l.last == nil {
		l.last = map[<-chan struct{}]*Place{}
	}
	previous := l.last[link]
	l.last[link] = p
	l.mu.Unlock()
	if previous == nil {
		return p, nil
	}
	ticker := time.NewTicker(bodyTick)
	defer ticker.Stop()
	if previous.await(ticker.C, giveUp) {
		return p, nil
	}
	return p, previous.left
}

// Leave lets the next message of the link go on.
func (p *Place) Leave() {
	p.line.mu.Lock()
	defer p.line.mu.Unlock()
	if p.line.last[p.link] == p {
		delete(p.line.last, p.link)
	}
	close(p.left)
}

// await reports whether p has left in time.
//
// It counts ticks instead of reading the clock. If this process is paused, as by a CPU quota or the migration of its
// machine, the body may long have arrived. A ticker drops the ticks that it misses, so such a pause counts only once.
func (p *Place) await(ticks <-chan time.Time, giveUp <-chan struct{}) bool {
	for stalled := 0; stalled < bodyTicks; {
		select {
		case <-p.left:
			return true
		case <-giveUp:
			return false
		case <-ticks:
			if p.IsReading.Load() {
				stalled++
			}
		}
	}
	return false
}
