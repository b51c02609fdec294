//go:build linux

package disktest

import (
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Op is a kind of file operation, or a set of kinds joined by |.
type Op uint32

// The operations that can fail. They are FUSE requests, so one system call may cause several:
// opening a file is a Lookup for each path element, and an Open.
const (
	Lookup   Op = 1 << iota // look up a name in a directory
	Stat                    // stat or fstat
	Open                    // open an existing file
	Create                  // create and open a file
	Read                    // at most MaxTransfer bytes
	Write                   // at most MaxTransfer bytes
	Sync                    // fsync and fdatasync of a file
	SyncDir                 // fsync of a directory
	Allocate                // fallocate
	Truncate                // set the size
	Rename
	Link
	Remove // unlink or rmdir
	Mkdir
	ReadDir // open a directory for listing
	Lock    // flock
	Space   // statfs
)

// opNames are in the order of the constants.
var opNames = [...]string{
	"lookup", "stat", "open", "create", "read", "write", "sync", "syncdir", "allocate", "truncate",
	"rename", "link", "remove", "mkdir", "readdir", "lock", "space",
}

// Ops returns every individual Op.
func Ops() []Op {
	all := make([]Op, len(opNames))
	for i := range all {
		all[i] = 1 << i
	}
	return all
}

func (o Op) String() string {
	var set []string
	for i, name := range opNames {
		if o&(1<<i) != 0 {
			set = append(set, name)
		}
	}
	return strings.Join(set, "|")
}

// Fault describes a fault to inject. The first group of fields selects operations, and the second
// sets the effect. If several faults match an operation, the one added first wins.
type Fault struct {
	Ops Op // 0 matches all
	// Name is a path.Match pattern for the path relative to the mount point (the old path for a
	// Rename). A pattern that matches a directory also matches everything under it. "" matches all.
	Name  string
	After int           // skip this many matches first
	Count int           // end after this many hits; 0 means never
	For   time.Duration // end this long after the first hit; 0 means never

	Delay time.Duration // wait before the operation
	Err   syscall.Errno // fail with this error; the operation has no effect unless Late is set
	Late  bool          // let the operation take effect, then fail with Err
	Short bool          // transfer only the first half of the bytes of a Read or Write
}

// Armed is a fault that was added to a mount.
type Armed struct {
	Fault
	reached chan struct{}
	ended   chan struct{} // closed by End
	end     sync.Once

	mu    sync.Mutex
	seen  int       // operations that matched
	hits  int       // operations that were affected
	since time.Time // time of the first hit
}

// Reached returns a channel that is closed when the first operation hits the fault.
func (a *Armed) Reached() <-chan struct{} { return a.reached }

// Hits returns how many operations hit the fault.
func (a *Armed) Hits() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.hits
}

// End disarms the fault and releases any delayed operations.
func (a *Armed) End() { a.end.Do(func() { close(a.ended) }) }

func (a *Armed) hasEnded() bool {
	select {
	case <-a.ended:
		return true
	default:
		return false
	}
}

// wait blocks for Delay, or until End is called.
func (a *Armed) wait() {
	if a.Delay == 0 {
		return
	}
	delay := time.NewTimer(a.Delay)
	defer delay.Stop()
	select {
	case <-delay.C:
	case <-a.ended:
	}
}

// matches reports whether pattern matches name or one of its ancestors.
func matches(pattern, name string) bool {
	for pattern != "" {
		if ok, err := path.Match(pattern, name); ok || err != nil {
			return ok
		}
		if name == "." || name == "/" {
			return false
		}
		name = path.Dir(name)
	}
	return true
}

// fires counts an operation and reports whether the fault applies to it.
func (a *Armed) fires(op Op, name string) bool {
	if a.Ops != 0 && a.Ops&op == 0 || !matches(a.Name, name) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.seen++
	over := a.Count > 0 && a.hits >= a.Count || a.For > 0 && a.hits > 0 && time.Since(a.since) >= a.For
	if a.hasEnded() || over || a.seen <= a.After {
		return false
	}
	if a.hits++; a.hits == 1 {
		a.since = time.Now()
		close(a.reached)
	}
	return true
}

// Add arms a fault. It panics on a malformed pattern.
func (d *Disk) Add(f Fault) *Armed {
	if _, err := path.Match(f.Name, ""); err != nil {
		panic("disktest: " + f.Name + ": " + err.Error())
	}
	a := &Armed{Fault: f, reached: make(chan struct{}), ended: make(chan struct{})}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, a)
	return a
}

// Remove ends a fault and removes it from the mount.
func (d *Disk) Remove(a *Armed) {
	a.End()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = slices.DeleteFunc(slices.Clone(d.faults), func(b *Armed) bool { return a == b })
}

// fault returns the fault for an operation after waiting out its delay, or the zero Fault.
func (d *Disk) fault(op Op, name string) Fault {
	d.mu.Lock()
	faults := d.faults
	d.mu.Unlock()
	for _, a := range faults {
		if a.fires(op, name) {
			a.wait()
			return a.Fault
		}
	}
	return Fault{}
}

// do runs an operation, applying any fault.
func (d *Disk) do(op Op, name string, run func() syscall.Errno) syscall.Errno {
	f := d.fault(op, name)
	if f.Err != 0 && !f.Late {
		return f.Err
	}
	if errno := run(); errno != 0 {
		return errno
	}
	return f.Err
}
