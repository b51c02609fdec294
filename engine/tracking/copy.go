package tracking

import (
	"slices"

	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Number counts the copies of a term, from 0.
type Number uint64

// State says where an unfinished copy is.
type State uint8

const (
	// Open copies wait in the WAL for at least one sink.
	Open State = iota
	// Held copies are in the DLQ of each sink that lacks them, and at least one of those sinks will try again by itself.
	Held
	// Dead copies are dead letters of each sink that lacks them.
	Dead
	finished
)

// Copy describes an unfinished copy.
type Copy struct {
	Number Number
	State  State
}

// tracked is a copy of a term.
type tracked struct {
	number Number
	id     record.ID
	at     wab.Position
	// bySink has Open, Held or finished for each of Source.sinks. Only the DLQ knows which letters are dead.
	bySink      []State
	isWithdrawn bool
}

// state returns the state at the sink that is furthest behind.
func (c *tracked) state() State { return slices.Min(c.bySink) }

func (c *tracked) isGone() bool { return c.isWithdrawn || c.state() == finished }
