// Package outbox measures the outbox source against a temporary PostgreSQL, and compares it with its targets.
package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/outboxrig"
)

// Options sizes the cases.
type Options struct {
	Weir string
	// Rows is the size of a backlog. Half as many dead rows are pinned, a fifth as many imported, and a 25th as many held.
	Rows int
	// Duration is how long a steady state is observed.
	Duration time.Duration
	// Rounds is how often the ledger goes through its faults.
	Rounds int
}

// Figure is one line of the result.
type Figure struct {
	Measure, Result, Target string
	Met                     bool
}

// Case measures some figures, on a server of its own.
type Case struct {
	Name    string
	measure func(*trial) error
}

// Cases returns all cases.
func Cases() []Case {
	return []Case{
		{"ledger", (*trial).ledger},
		{"takeover", (*trial).takeover},
		{"latency", (*trial).latency},
		{"idle", (*trial).idle},
		{"backlog", (*trial).backlog},
		{"outage", (*trial).outage},
		{"snapshot", (*trial).snapshot},
		{"held", (*trial).held},
		{"import", (*trial).afterImport},
		{"large", (*trial).largeRows},
	}
}

// trial is one run of a case.
type trial struct {
	Options
	*outboxrig.App
	ctx     context.Context
	figures []Figure
}

// Run runs the case.
func (c Case) Run(ctx context.Context, o Options) (_ []Figure, err error) {
	address, err := launch.FreeAddress()
	if err != nil {
		return nil, err
	}
	cluster, err := outboxrig.StartCluster(ctx, address)
	defer func() { err = errors.Join(err, cluster.Close()) }()
	if err != nil {
		return nil, err
	}
	app, err := cluster.NewApp(ctx, o.Weir, "app", "")
	defer func() { err = errors.Join(err, app.Close()) }()
	if err != nil {
		return nil, err
	}
	t := &trial{Options: o, App: app, ctx: ctx}
	err = c.measure(t)
	return t.figures, err
}

func (t *trial) atMost(measure string, got, target float64, unit string) {
	result := fmt.Sprintf("%.1f%s", got, unit)
	t.figures = append(t.figures, Figure{measure, result, fmt.Sprint(target, unit), got <= target})
}

func (t *trial) atLeast(measure string, got, target float64, unit string) {
	result := fmt.Sprintf("%.0f%s", got, unit)
	t.figures = append(t.figures, Figure{measure, result, fmt.Sprint(target, unit), got >= target})
}

// note adds a figure that has no target.
func (t *trial) note(measure, format string, args ...any) {
	t.figures = append(t.figures, Figure{Measure: measure, Result: fmt.Sprintf(format, args...), Met: true})
}

func (t *trial) pause(d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-t.ctx.Done():
		return t.ctx.Err()
	}
}
