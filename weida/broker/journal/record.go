// Package journal is a part of package wabstore, which programs use instead.
//
// It reads and writes the records in which the broker's stores keep a queue (see weida/internal/backlog).
// Fold rebuilds the queue's state from them, in memory.
package journal

import (
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/backlog"
)

// PartBytes is the maximum number of body bytes in one record.
const PartBytes = backlog.PartBytes

// ErrFormat means that a record is intact but not in a format that this version knows.
var ErrFormat = backlog.ErrFormat

// AppendOp appends the records of a change to dst.
func AppendOp(dst [][]byte, op broker.Op) [][]byte { return backlog.AppendOp(dst, op) }

// Next returns a record that stores the seq of the next message and the format version.
func Next(seq broker.Seq) []byte { return backlog.Next(seq) }

// KnownID is the id of a settled message, kept for deduplication.
type KnownID struct {
	Seq broker.Seq
	ID  broker.ID
}

// AppendIDs appends the records of known ids to dst.
func AppendIDs(dst [][]byte, ids []KnownID) [][]byte {
	same := make([]backlog.KnownID, len(ids))
	for i, known := range ids {
		same[i] = backlog.KnownID(known)
	}
	return backlog.AppendIDs(dst, same)
}

// AppendMessage appends the records of a message to dst, one per PartBytes of body and at least
// one.
func AppendMessage(dst [][]byte, seq broker.Seq, attempts uint64, m *broker.Message) [][]byte {
	return backlog.AppendMessage(dst, seq, attempts, m)
}

// Holds calls f with the seq of each message or known id in a record. Fold.Record must have
// accepted the record.
func Holds(record []byte, f func(broker.Seq)) {
	switch r, _ := backlog.Parse(record); r.Kind {
	case backlog.KindMessage:
		f(r.Seq)
	case backlog.KindIDs:
		for known := range r.IDs() {
			f(known.Seq)
		}
	}
}
