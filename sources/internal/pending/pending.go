// Package pending splits the storing of records into the append and the wait, so that one goroutine can append the
// records of many senders and then wait for one sync.
package pending

import (
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// appendRecords is the maximum number of records in one call of the log.
const appendRecords = 1024

// Log is a part of sources.Log.
type Log interface {
	Append(d record.Durability, payloads ...[]byte) (wab.Ticket, error)
	AppendNumbered(n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte) (wab.Receipt, error)
}

// Records are appended, but may not be on stable storage yet. Their owner must call Wait.
type Records struct {
	first    wab.Ticket // most need only one, which then costs no allocation
	more     []wab.Ticket
	receipts []wab.Receipt
	failed   error // of the append that ended the series
}

// Append begins sources.Store.
func Append(log Log, payloads [][]byte) (r Records) {
	for at := 0; at < len(payloads); at += appendRecords {
		ticket, err := log.Append(record.Durable, payloads[at:min(len(payloads), at+appendRecords)]...)
		switch {
		case err != nil:
			r.failed = err
			return r
		case at == 0:
			r.first = ticket
		default:
			r.more = append(r.more, ticket)
		}
	}
	return r
}

// AppendOnce is like Append for all the records that w will ever have. It skips those that an earlier call has stored.
func AppendOnce(log Log, w wab.Writer, payloads [][]byte) (r Records) {
	for at := 0; at < len(payloads) && r.failed == nil; at += appendRecords {
		n := wab.Numbering{Writer: w, First: uint64(at) + 1}
		part := payloads[at:min(len(payloads), at+appendRecords)]
		var receipt wab.Receipt
		receipt, r.failed = log.AppendNumbered(n, 0, record.Durable, part...)
		r.receipts = append(r.receipts, receipt)
	}
	return r
}

// Wait returns nil once all records are on stable storage. After an error, some may still have been stored.
func (r *Records) Wait() error {
	failed := r.failed
	note := func(err error) {
		if failed == nil {
			failed = err
		}
	}
	note(r.first.Wait())
	for i := range r.more {
		note(r.more[i].Wait())
	}
	for i := range r.receipts {
		note(r.receipts[i].Wait())
	}
	return failed
}

// Repeated returns the number of records that AppendOnce has skipped, because the log has them.
func (r *Records) Repeated() (n int) {
	for i := range r.receipts {
		n += r.receipts[i].Repeated
	}
	return n
}
