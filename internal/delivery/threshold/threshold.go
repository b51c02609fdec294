// Package threshold has the internal limits of delivery. A real backlog needs thousands of records or many megabytes to
// reach one, so the engine's simulation scales them down, and checks that its histories reach each of them.
package threshold

import (
	"cmp"
	"sync/atomic"
)

// Name identifies a limit.
type Name uint8

const (
	// WindowBytes limits the memory of the records in a shard's window.
	WindowBytes Name = iota
	// WindowBatches limits its batches with unanswered records. A cursor stores that many boundaries.
	WindowBatches
	// Holes limits the acknowledged ranges before a record with a key that is sent. Each blocked record can leave a
	// hole between two, and the cursor stores about 1,400. A restart would resend the records in any further ranges.
	Holes
	// StreamChanges limits the changes of stream in the window. Two of them can make an acknowledged range, so this
	// leaves room in the cursor for one more batch.
	StreamChanges
	// CountedKeys limits the memory of a count of the keys in a backlog. Each record of a further key counts as a queue
	// of its own.
	CountedKeys
	// ScannedRecords limits the records that a scan beyond the window notes.
	ScannedRecords
	// SpillRecords and SpillBytes limit what moves from the WAL to the DLQ in one step.
	SpillRecords
	SpillBytes
	// ScheduledLetters is the size of a full retry schedule.
	ScheduledLetters
	// LettersAhead is how many letters of moving keys a lane reads before they are due.
	LettersAhead
	// QueueFileBytes is the size at which a DLQ starts a new file.
	QueueFileBytes
	// PageLetters is how many letters are read at a time to sort a DLQ.
	PageLetters

	// Count is the number of limits.
	Count
)

// Default returns the value of a limit outside tests.
func (n Name) Default() int {
	return [Count]int{
		WindowBytes:      32 << 20,
		WindowBatches:    64,
		Holes:            1000,
		StreamChanges:    1600,
		CountedKeys:      16 << 10,
		ScannedRecords:   64 << 10,
		SpillRecords:     2000,
		SpillBytes:       4 << 20,
		ScheduledLetters: 32 << 10,
		LettersAhead:     4000,
		QueueFileBytes:   4 << 20,
		PageLetters:      16 << 10,
	}[n]
}

// Set has a value for each limit. A nil Set has the defaults. It is safe for concurrent use.
type Set struct {
	Values  [Count]int // 0 for the default; they must not change
	reached [Count]atomic.Bool
}

// Of returns the value of a limit.
func (s *Set) Of(n Name) int {
	if s == nil {
		return n.Default()
	}
	return cmp.Or(s.Values[n], n.Default())
}

// Reaches reports whether amount is at a limit or above it, and notes that as Note does.
func (s *Set) Reaches(n Name, amount int) bool {
	s.Note(n, amount)
	return amount >= s.Of(n)
}

// Note takes an amount to which a limit applies, for WasReached.
func (s *Set) Note(n Name, amount int) {
	if s != nil && amount >= s.Of(n) {
		s.reached[n].Store(true)
	}
}

// WasReached reports whether an amount has reached a limit.
func (s *Set) WasReached(n Name) bool { return s.reached[n].Load() }
