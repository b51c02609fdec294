package connectors

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/weida/connector"
)

var (
	errStalled = fmt.Errorf("the destination has confirmed no message for %v: check that it is running, "+
		"and has no disk or memory alarm", stages.Connector.Limit())
	errQueueStalled = fmt.Errorf("the queue has confirmed no message for %v: see weida queue list",
		stages.Connector.Limit())
)

// watched returns a send whose calls count as the connector's work. A stalled send is not abandoned: the
// other side may still confirm it, and sending it again would add a duplicate.
func (c *Connector) watched(send handler) handler {
	return func(ctx context.Context, m *connector.Message) error {
		c.inFlight.Begin()
		defer c.inFlight.End()
		err := send(ctx, m)
		if err == nil { // Whoever sees that the message has arrived must not be told of a stall until the next look.
			c.endProblem(c.stallProblem())
		}
		return err
	}
}

// stallProblem returns the connector's state while it is stalled.
func (c *Connector) stallProblem() error {
	if c.Spec.From != "" {
		return errQueueStalled
	}
	return errStalled
}

// watchProgress keeps the state in step with the messages in flight, until ctx is canceled.
func (c *Connector) watchProgress(ctx context.Context) {
	problem := c.stallProblem()
	var watch stages.Watch
	watch.Add(stages.ID{Kind: stages.Connector, Name: c.Spec.Name}, c.inFlight.Work)
	for beat.Sleep(ctx, beat.Delay(0)) {
		for _, stall := range watch.Look(time.Now()) {
			if stall.Lasts() {
				c.setState(problem)
			} else {
				c.endProblem(problem)
			}
		}
	}
}

// endProblem makes the connector ready, unless it has another problem by now.
func (c *Connector) endProblem(problem error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(c.problem, problem) {
		c.setStateLocked(nil)
	}
}
