package sinktest

import "sync"

// Gate lets a test block the goroutines that call Pass. The zero value is open.
type Gate struct {
	mu      sync.Mutex
	reached chan struct{} // closed when the first caller blocks; guarded by mu
	release chan struct{} // nil while the gate is open; guarded by mu
}

// Stall closes the gate until release is called. It can be used as Fixture.Stall.
func (g *Gate) Stall() (reached <-chan struct{}, release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	held, open := make(chan struct{}), make(chan struct{})
	g.reached, g.release = held, open
	return held, sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		close(open)
		g.release = nil
	})
}

// Pass blocks while the gate is closed.
func (g *Gate) Pass() {
	g.mu.Lock()
	release := g.release
	if release != nil && g.reached != nil {
		close(g.reached)
		g.reached = nil
	}
	g.mu.Unlock()
	if release != nil {
		<-release
	}
}
