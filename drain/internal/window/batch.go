package window

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/wab"
)

// recordOverhead is about the memory that a record in the window needs beside its payload.
const recordOverhead = 200

// MemoryOf returns about how many bytes the records take.
func MemoryOf(records source.List) int { return MemoryOfSize(records.Size()) }

// MemoryOfSize is like MemoryOf for records of that size.
func MemoryOfSize(size pace.Size) int { return size.Bytes + size.Records*recordOverhead }

// Batch is a pending batch: one that the cursor has not passed. Its records are in sub-batches, which count as
// references. The zero value is for records that belong to no batch of the Tracker.
type Batch struct {
	end           wab.Position
	oldest        time.Time // when its first record was appended
	skipped       uint64    // records that the sink does not need
	streamChanges int
	memory        int
	references    int
	unsaved       bool
}

// NewBatch returns the pending batch for what has been read. Add its sub-batches, and then call Tracker.Push.
func NewBatch(read source.Batch) *Batch {
	b := &Batch{end: read.End, skipped: read.Skipped, streamChanges: read.StreamChanges}
	if read.Len() > 0 {
		b.oldest = read.Records[0].Appended
	}
	return b
}

// Retain notes a new sub-batch.
func (b *Batch) Retain() { b.references++ }

// Release notes the end of a sub-batch.
func (b *Batch) Release() { b.references-- }

// Charge adds to Memory. bytes may be negative.
func (b *Batch) Charge(bytes int) { b.memory += bytes }

// Memory returns the bytes that the batch pins while it has a sub-batch.
func (b *Batch) Memory() int { return b.memory }

// StreamChanges is as in source.Batch.
func (b *Batch) StreamChanges() int { return b.streamChanges }

// Unsaved reports whether the batch's boundary must be saved before its records are sent.
func (b *Batch) Unsaved() bool { return b.unsaved }
