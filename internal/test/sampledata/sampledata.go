// Package sampledata makes records for benchmarks: the JSON events of a shop's tills. They vary, need escaping and
// compress about as real ones do.
package sampledata

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// TimeOffset is where an event has the 24 characters of its time.
const TimeOffset = len(`{"at":"`)

// Log is an endless series of events, which its seed determines. They contain no newlines.
type Log struct {
	rng *rand.Rand
	at  time.Time
}

// New returns the log with that seed.
func New(seed int) *Log {
	return &Log{rand.New(rand.NewPCG(uint64(seed), 7)), time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)}
}

func (l *Log) shelf() string {
	shelves := []string{"bread", "dairy", "fruit", "frozen", "drinks"}
	return shelves[l.rng.IntN(len(shelves))]
}

// Next returns an event of about 240 bytes.
func (l *Log) Next() []byte {
	l.at = l.at.Add(time.Duration(l.rng.IntN(4000)) * time.Microsecond)
	return fmt.Appendf(nil, `{"at":%q,"severity":"INFO","application":"point-of-sale","store":"store-0042",`+
		`"event":"article scanned","till":%d,"article":"%s/%05d","price_cents":%d,"currency":"EUR",`+
		`"cashier":%d,"receipt":"%016x"}`, l.at.Format("2006-01-02T15:04:05.000Z"), l.rng.IntN(12),
		l.shelf(), l.rng.IntN(100_000), l.rng.IntN(2000), l.rng.IntN(400), l.rng.Uint64())
}

// Sized returns an event of exactly size bytes. A long one has more text in its last field. A short one is cut
// off, and so is no JSON.
func (l *Log) Sized(size int) []byte {
	const end = `"}`
	event := l.Next()
	if size <= len(event) {
		return event[:size]
	}
	event = event[:len(event)-len(end)]
	for len(event) < size-len(end) {
		event = fmt.Appendf(event, " %s/%05d", l.shelf(), l.rng.IntN(100_000))
	}
	return append(event[:size-len(end)], end...)
}

// Events returns n events of size bytes.
func Events(n, size int) [][]byte {
	log := New(0)
	events := make([][]byte, n)
	for i := range events {
		events[i] = log.Sized(size)
	}
	return events
}

// Event returns one event of size bytes, for a benchmark in which nothing compares or compresses records.
func Event(size int) []byte { return New(0).Sized(size) }
