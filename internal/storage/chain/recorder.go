package chain

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/wab/vfs"
)

// Recorder maintains a shard's chain. It queues entries that cannot be written, so that a failure
// does not stall the log. It is not safe for concurrent use.
type Recorder struct {
	FS       vfs.FS
	Dir      string // the shard's directory
	Shard    int
	Now      func() time.Time
	Disabled bool // set if the chain is broken, to preserve it as evidence
	// Wrote is called after each entry is written.
	Wrote func(head Sum, entries uint64)

	log        *Log // nil until the chain has been read
	reconciled bool
	pending    []Entry
}

// Segment describes a segment that exists at startup.
type Segment struct {
	Number, Run uint64
	Size        int64
	// Open opens the file. It is nil unless the segment is sealed.
	Open func() (vfs.File, error)
}

// open opens the chain if necessary. A broken chain disables the recorder.
func (r *Recorder) open() (err error) {
	if r.log != nil || r.Disabled {
		return nil
	}
	if r.log, err = Open(r.FS, r.Dir, r.Shard); err == nil {
		return nil
	}
	if _, broken := errors.AsType[*BrokenError](err); broken {
		r.Disabled, r.pending = true, nil
		err = fmt.Errorf("%w: move the files %s/%s* elsewhere to start a new chain", err, r.Dir, Prefix)
	}
	return fmt.Errorf("wab: %w", err)
}

// Reconciled reports whether Reconcile has nothing left to do.
func (r *Recorder) Reconciled() bool { return r.reconciled || r.Disabled }

// Reconcile records the differences between the chain and the segments on disk, once. Segments
// numbered below confirmed have been delivered.
func (r *Recorder) Reconcile(onDisk []Segment, confirmed uint64) error {
	if r.Reconciled() {
		return nil
	}
	if err := r.open(); err != nil {
		return err
	}
	numbers := map[uint64]bool{}
	for _, s := range onDisk {
		numbers[s.Number] = true
	}
	var found []Entry
	for number, e := range r.log.Last() {
		if !e.Present() || numbers[number] {
			continue
		}
		gone := Entry{Kind: Missing, Number: number, Run: e.Run}
		if number < confirmed { // its Removed entry could not be written at the time
			gone.Kind = Removed
		}
		found = append(found, gone)
	}
	for _, s := range onDisk {
		if s.Open == nil || r.log.Last()[s.Number].Kind != 0 ||
			slices.ContainsFunc(r.pending, func(e Entry) bool { return e.Number == s.Number }) {
			continue
		}
		file, err := s.Open()
		if err == nil {
			var sum Sum
			sum, err = SumOf(file, s.Size)
			err = errors.Join(err, file.Close())
			found = append(found, Entry{Kind: Found, Number: s.Number, Run: s.Run, Size: s.Size, Sum: sum})
		}
		if err != nil {
			return fmt.Errorf("wab: attest segment %d of %s: %w", s.Number, r.Dir, err)
		}
	}
	r.reconciled, r.pending = true, append(found, r.pending...)
	return r.Write()
}

// Add queues an entry for Write.
func (r *Recorder) Add(e Entry) {
	if !r.Disabled {
		r.pending = append(r.pending, e)
	}
}

// Write writes the queued entries.
func (r *Recorder) Write() error {
	for len(r.pending) > 0 {
		if err := r.open(); err != nil {
			return err
		}
		e := r.pending[0]
		if e.Kind == Removed && !r.log.Last()[e.Number].Present() { // already recorded
			r.pending = r.pending[1:]
			continue
		}
		e.Time = r.Now().UnixNano()
		err := r.log.Append(e)
		if err != nil { // retry once, in a new file
			err = r.log.Append(e)
		}
		if err != nil {
			return fmt.Errorf("wab: %w", err)
		}
		r.pending = r.pending[1:]
		r.Wrote(r.log.Head())
	}
	return nil
}

// Close closes the file that is being written.
func (r *Recorder) Close() error {
	if r.log == nil {
		return nil
	}
	return r.log.Close()
}
