package connectors

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida/connector"
)

// stallTimeout is how long messages may be in flight without any answer before the connector is degraded.
const stallTimeout = 10 * time.Second

var errStalled = fmt.Errorf("the destination has confirmed no message for %v: check that it is running, "+
	"and has no disk or memory alarm", stallTimeout)

// progress tracks the outgoing messages that have no answer yet.
type progress struct {
	mu       sync.Mutex
	inFlight int
	timer    *time.Timer // runs while inFlight is not 0
}

// watched returns a send that keeps the state in step with its progress. A stalled send is not abandoned: the
// server may still confirm it, and sending it again would add a duplicate.
func (c *Connector) watched(send handler) handler {
	p := &c.progress
	return func(ctx context.Context, m *connector.Message) error {
		p.mu.Lock()
		p.inFlight++
		if p.inFlight == 1 {
			c.restartStallTimerLocked()
		}
		p.mu.Unlock()

		err := send(ctx, m)

		p.mu.Lock()
		defer p.mu.Unlock()
		p.inFlight--
		c.restartStallTimerLocked()
		if err == nil && errors.Is(c.State(), errStalled) {
			c.setState(nil)
		}
		return err
	}
}

func (c *Connector) restartStallTimerLocked() {
	p := &c.progress
	if p.timer != nil {
		p.timer.Stop()
		p.timer = nil
	}
	if p.inFlight == 0 {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(stallTimeout, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.timer == timer { // otherwise an answer arrived just in time
			c.setState(errStalled)
		}
	})
	p.timer = timer
}
