package vfstest

import (
	"errors"
	"io/fs"
	"path"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/wab/vfs"
)

// Fault describes a fault to inject. The first group of fields selects operations, and the second
// sets the effect. The zero value fires at the first operation and has no effect.
type Fault struct {
	Kinds  Kind   // kinds to match; 0 matches all
	Name   string // path.Match pattern for the (old) name; "" matches all
	At     int    // fire at the At-th matching operation after Add; 0 means 1
	Sticky bool   // also fire at every later match

	// Gate blocks the operation before it takes effect. A blocked SyncData or SyncDir covers only
	// the changes made before it was called.
	Gate *Gate
	// Err makes the operation fail. It then has no effect, unless Late, Short or Drop is set.
	Err error
	// Late lets the operation take effect before it fails with Err.
	Late bool
	// Short is how many bytes of a WriteAt are written before Err.
	Short int
	// Drop makes a SyncData that fails with Err discard its dirty bytes. Reads still see them and
	// the next SyncData returns nil, but they never become durable. It requires a Disk.
	Drop bool
	// Crash makes this and all later operations fail with ErrCrashed, and halts a Disk. The
	// operation takes effect but is not synced, so an image may contain all, part or none of it. A
	// sync that crashes makes nothing durable.
	Crash bool
}

// Firing records that a fault fired.
type Firing struct {
	Fault Fault
	Op    Op // without its Err
}

// Gate blocks operations until a test releases them.
type Gate struct {
	reached, released chan struct{}
	reach, release    sync.Once
}

// NewGate returns a closed gate. With synctest, call it inside the bubble.
func NewGate() *Gate {
	return &Gate{reached: make(chan struct{}), released: make(chan struct{})}
}

// Reached returns a channel that is closed when the first operation arrives at the gate.
func (g *Gate) Reached() <-chan struct{} { return g.reached }

// Release opens the gate permanently.
func (g *Gate) Release() { g.release.Do(func() { close(g.released) }) }

func (g *Gate) pass() {
	g.reach.Do(func() { close(g.reached) })
	<-g.released
}

// Injector wraps a vfs.FS to count and record its operations and inject faults. It is safe for
// concurrent use.
type Injector struct {
	inner vfs.FS

	crashed atomic.Bool
	mu      sync.Mutex
	ops     int
	faults  []*armed
	fired   []Firing
	record  Kind
	log     []Op
}

type armed struct {
	Fault
	seen int // matching operations so far
}

var _ vfs.FS = (*Injector)(nil)

// NewInjector wraps inner, with no faults armed.
func NewInjector(inner vfs.FS) *Injector { return &Injector{inner: inner} }

// Add arms faults. If several are due at the same operation, the first one wins. Add panics on an
// invalid fault: Drop without a Disk; Late, Short or Drop without Err; or a malformed pattern.
func (in *Injector) Add(faults ...Fault) {
	_, disk := in.inner.(*Disk)
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, f := range faults {
		if _, err := path.Match(f.Name, ""); err != nil {
			panic("vfstest: " + f.Name + ": " + err.Error())
		}
		if f.Drop && !disk {
			panic("vfstest: Fault.Drop needs a Disk")
		}
		if f.Err == nil && (f.Late || f.Drop || f.Short > 0) {
			panic("vfstest: Late, Short and Drop need an Err")
		}
		f.At = max(f.At, 1)
		in.faults = append(in.faults, &armed{Fault: f})
	}
}

// Clear disarms all faults. It does not release blocked operations or undo a crash.
func (in *Injector) Clear() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.faults = nil
}

// Ops returns the number of operations so far.
func (in *Injector) Ops() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.ops
}

// Fired returns the firings in order. A "fail operation k" loop is finished when there are none.
func (in *Injector) Fired() []Firing {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.fired)
}

// Record starts recording operations of the given kinds for Log. Record(0) stops it.
func (in *Injector) Record(kinds Kind) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.record = kinds
}

// Log returns the recorded operations in the order they started. Err is nil for those in progress.
func (in *Injector) Log() []Op {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.log)
}

// do runs an operation, applying any fault.
func (in *Injector) do(op Op, a action) error {
	fault, entry, err := in.begin(&op)
	if err == nil {
		err = in.run(op, fault, a)
	}
	if entry >= 0 && err != nil {
		in.mu.Lock()
		in.log[entry].Err = err
		in.mu.Unlock()
	}
	return err
}

// begin numbers and records the operation. entry is its index in the log, or -1.
func (in *Injector) begin(op *Op) (fault Fault, entry int, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.ops++
	op.N = in.ops
	entry = -1
	if in.record&op.Kind != 0 {
		entry = len(in.log)
		in.log = append(in.log, *op)
	}
	if in.crashed.Load() {
		return Fault{}, entry, crashError(*op)
	}
	found := false
	for _, f := range in.faults {
		if !f.matches(op) {
			continue
		}
		f.seen++
		if !found && (f.seen == f.At || f.Sticky && f.seen > f.At) {
			fault, found = f.Fault, true
			in.fired = append(in.fired, Firing{Fault: fault, Op: *op})
		}
	}
	return fault, entry, nil
}

func (f *armed) matches(op *Op) bool {
	if f.Kinds != 0 && f.Kinds&op.Kind == 0 {
		return false
	}
	if f.Name == "" {
		return true
	}
	match, err := path.Match(f.Name, op.Name)
	return err == nil && match
}

// action implements an operation. short and drop are nil if the operation does not support them.
type action struct {
	full  func() error
	short func(n int)
	drop  func() error
}

func (in *Injector) run(op Op, fault Fault, a action) error {
	if fault.Gate != nil {
		fault.Gate.pass()
		if in.crashed.Load() {
			return crashError(op)
		}
	}
	switch {
	case fault.Crash:
		return in.crash(op, a)
	case fault.Err == nil:
		return a.full()
	}
	if fault.Late {
		if err := a.full(); err != nil {
			return err
		}
	}
	if a.short != nil && fault.Short > 0 {
		a.short(fault.Short)
	}
	if a.drop != nil && fault.Drop {
		if err := a.drop(); err != nil {
			return err
		}
	}
	return &fs.PathError{Op: op.Kind.String(), Path: op.Name, Err: fault.Err}
}

// crash applies a mutating operation, unless it is a sync, and then halts the file system.
func (in *Injector) crash(op Op, a action) error {
	var err error
	if op.Kind&Mutating&^(SyncData|SyncDir) != 0 {
		err = a.full()
	}
	in.crashed.Store(true)
	if d, ok := in.inner.(*Disk); ok {
		d.Halt()
	}
	return errors.Join(crashError(op), err)
}

func crashError(op Op) error {
	return &fs.PathError{Op: op.Kind.String(), Path: op.Name, Err: ErrCrashed}
}
