// Package wabtest is obsolete; programs use package wab instead. It has a ledger of
// what was pushed to a log, acked and read, and checks that nothing acked is missing.
//
// Deprecated: It does not check the sources of records, and gets no new features.
package wabtest

import (
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/internal/ledgertest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Ledger remembers every push by its payload, which must be unique. It is safe for use by several
// goroutines.
type Ledger struct{ inner ledgertest.Ledger }

// Snapshot returns the ledger as it is now. What is pushed later is unknown to it, and its Check
// lets that pass; so it judges an image of the disk
// that is taken afterwards, while pushes go on.
func (l *Ledger) Snapshot() *Ledger {
	return &Ledger{*l.inner.Snapshot()}
}

// NewLedger returns an empty ledger.
func NewLedger() *Ledger {
	return &Ledger{*ledgertest.New(nil)}
}

// Payload returns a new payload of n bytes or a few more, that no other call returns.
func (l *Ledger) Payload(n int) []byte {
	return l.inner.Payload(n)
}

// Push appends payloads and waits; it books what was acked. The error is Append's or Wait's.
func (l *Ledger) Push(s *wab.Shard, d record.Durability, payloads ...[]byte) error {
	return l.inner.Push(s, d, payloads...)
}

// Confirm books records as confirmed. Call it before Shard.Confirm.
func (l *Ledger) Confirm(records []record.Record) {
	l.inner.Confirm(records)
}

// Acked returns how many records were acked.
func (l *Ledger) Acked() (n int) {
	return l.inner.Acked()
}

// Loss says what a check found wrong; the zero value is a ledger that holds.
type Loss struct {
	Missing int    // acked, not confirmed, not there
	Again   int    // confirmed, and there again, as it may be after a crash
	First   string // the first fault in words
}

// Check compares what was read back, from the cursor on, with the ledger. powerCut: Buffered
// records may be missing.
// lost records of damage are allowed for by the caller.
func (l *Ledger) Check(read []record.Record, powerCut bool) (loss Loss, err error) {
	found, err := l.inner.Check(read, powerCut)
	return Loss{Missing: found.Missing, Again: found.Redelivered, First: found.First}, err
}

// Settle takes what is missing for lost from now on: a power cut or damage took it, and Check has
// said how much that was.
func (l *Ledger) Settle(read []record.Record) {
	l.inner.ForgetMissing(read)
}

// Recover is Reopen without the making of new segments, which it lets fail for want of space: the
// fastest way to look at many images.
func Recover(fsys vfs.FS, opts wab.Options) ([]record.Record, []wab.Stats, error) {
	return ledgertest.Recover(fsys, opts)
}

// ReadAll returns every record of a shard that is committed and not confirmed.
func ReadAll(s *wab.Shard) ([]record.Record, error) {
	return ledgertest.ReadAll(s)
}

// Reopen opens the log on fsys, reads all records of all shards, closes it, and returns them by
// shard.
func Reopen(fsys vfs.FS, opts wab.Options) (read []record.Record, st []wab.Stats, err error) {
	return ledgertest.Reopen(fsys, opts)
}
