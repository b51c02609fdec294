// Package stages finds the stages of a record's path that have stopped without an error.
//
// A stage that is stuck reports nothing, so no stage judges itself. It only shows whether work waits and how much it
// has finished. A Watch compares those figures on every beat, from a goroutine of its own.
package stages

import (
	"sync/atomic"
	"time"
)

// Kind is a kind of stage. Each comes after those that it depends on.
type Kind uint8

// The kinds of stage.
const (
	Disk        Kind = iota // one kind of call to the data directory's file system, other than a read of a file
	DiskRead                // reads of files in the data directory
	Commit                  // of a shard
	Housekeeper             // of a shard
	Listener                // of a source, or of the admin server if it has no name
	Secret                  // reads of the secret files of a source, or of the sinks if it has no name
	Source
	Reload
	Erasure   // its rewrite of a DLQ
	Drain     // of a sink, for one shard
	DLQWorker // of a sink

	// Kinds is the number of weir's kinds.
	Kinds
)

// The kinds of stage in a broker. All but the last belong to a queue.
const (
	Store Kind = Kinds + iota // calls that write to the store
	StoreRead
	Dispatch // the loop that stores a step, confirms its messages and hands them to consumers
	Consumer
	DeadLetterMove
	Connector

	// AllKinds is the number of all kinds.
	AllKinds
)

func (k Kind) String() string {
	return [...]string{
		Disk: "disk", DiskRead: "disk_read", Commit: "commit", Housekeeper: "housekeeper", Listener: "listener",
		Secret: "secret", Source: "source", Reload: "reload", Erasure: "erasure",
		Drain: "drain", DLQWorker: "dlq_worker",
		Store: "store", StoreRead: "store_read", Dispatch: "dispatch", Consumer: "consumer",
		DeadLetterMove: "dead_letter_move", Connector: "connector",
	}[k]
}

// Limit returns how long a stage may finish nothing. That of the disk is shorter, so that the cause shows before its
// effects, and before a service manager's watchdog can act.
func (k Kind) Limit() time.Duration {
	switch k {
	case Disk, DiskRead, Connector:
		return 10 * time.Second
	case Reload, Erasure: // before the drains that wait for them
		return 16 * time.Second
	case Dispatch: // it waits for the store, one call of which may sync several times
		return 30 * time.Second
	case Consumer, DeadLetterMove: // as long as possible, if the stall is to show within a minute
		return 56 * time.Second
	}
	return 20 * time.Second
}

// Stops reports whether a stall of k explains that a stage of another kind finishes nothing.
func (k Kind) Stops(other Kind) bool {
	switch k {
	case Disk:
		return other != Disk
	case DiskRead:
		return other == Housekeeper || other == Drain || other == DLQWorker
	case Commit:
		return other == Source || other == Housekeeper // the housekeeper syncs too
	case Reload, Erasure:
		return other == Drain || other == DLQWorker
	case Store, StoreRead, Dispatch:
		return other > k && other >= Dispatch
	}
	return false
}

// ID names a stage.
type ID struct {
	Kind  Kind
	Name  string // of the source, the sink or the disk operation
	Shard int
}

// Work is what a stage shows of itself at one moment.
type Work struct {
	// Waiting is set if the stage has something to do.
	Waiting bool
	// Finished changes whenever the stage has finished some of that.
	Finished uint64
	// Explained is set while a pause, a limit or another program keeps the stage from working.
	Explained bool
	// Linger is how long work may wait before it is due.
	Linger time.Duration
	// Subject, if the stage knows it, is what it works on, such as a path.
	Subject string
}

// Counter counts pieces of work that may overlap. The zero value is ready to use, and safe for concurrent use.
type Counter struct {
	begun, ended, steps atomic.Uint64
}

// Begin notes the start of a piece of work. End must follow.
func (c *Counter) Begin() { c.begun.Add(1) }

// End notes the end of a piece of work, whatever its outcome.
func (c *Counter) End() { c.ended.Add(1) }

// Step notes progress within a long piece of work.
func (c *Counter) Step() { c.steps.Add(1) }

// Work returns the state of the count.
func (c *Counter) Work() Work {
	ended := c.ended.Load() // first, so that it cannot exceed begun
	return Work{Waiting: c.begun.Load() > ended, Finished: ended + c.steps.Load()}
}
