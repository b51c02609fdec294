// Package wab is a durable write-ahead buffer. Opaque records are appended to shards of segment
// files in group commits, read back in order, and confirmed.
//
// An ack is never a false ack. For a Durable record, Ticket.Wait returns nil only after its data
// and its file's directory entry are synced. For a Buffered record, the write must have succeeded.
//
// Nothing acked is lost in silence. Bytes that fail verification are copied to quarantine with a
// report of the missing records, and the records around them are still read.
//
// README.md has the format, the assumptions about disks and the crash table.
//
// # Where to look
//
//   - linked.go, housekeeper.go: files that are deleted while they are open.
//   - retention.go: retained segments.
//   - merge.go: segments from another data directory.
//   - erase.go: erasure.
package wab

import (
	"errors"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// Errors from appends. All except ErrClosed and ErrRecordSize may be temporary.
var (
	// ErrClosed means that the log is closed or the shard is read-only.
	ErrClosed = errors.New("wab: the log is closed")
	// ErrFull means that MaxBytes is reached. Confirming records frees space.
	ErrFull = errors.New("wab: the byte cap is reached")
	// ErrNoSpace means that the disk is nearly full, or a new segment could not be created. If the cause
	// is a lack of space, the error also matches syscall.ENOSPC or syscall.EDQUOT.
	ErrNoSpace = errors.New("wab: no space for more records")
	// ErrMoved means that the data directory is gone, so a restart would not find new records.
	ErrMoved = errors.New("wab: the data directory was removed, moved or replaced: put it back, or restart")
	// ErrRemoved means that the segment file was deleted while it was open.
	ErrRemoved = segfile.ErrRemoved
	// ErrRecordSize means that a record is empty or too large. Nothing was appended.
	ErrRecordSize = errors.New("wab: record size must be 1 byte to 16 MiB")
	// ErrRetired means that a write or sync of the group's file failed.
	ErrRetired = errors.New("wab: the segment was retired by a failed write or sync")
)

// Position is a place between records.
type Position = segfile.Position

// Range is the records between two positions.
type Range = cursorfile.Range

// MaxMarks is how many marks Confirm keeps.
const MaxMarks = cursorfile.MaxMarks
