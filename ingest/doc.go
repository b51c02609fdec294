// Package ingest serves the wire protocol (docs/spec/wire.md) on a Unix socket and appends the records
// to the log.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// An ack is never a false ack: it is written only after the record's ticket has reported success.
// Replies are in request order. Every ticket is waited for, even if the peer has disconnected.
//
// # Memory bounds
//
// Each of Config.MaxConnections connections may hold a 16 KiB read buffer; an idle one holds none.
// Everything else is charged to Config.MemoryBytes: records awaiting their replies, and larger read
// buffers, which grow only as a frame's bytes arrive. A frame that exceeds the budget is discarded
// and gets Nack(InternalError). Optional read-ahead buffers use only the first half of the budget.
// The log copies records that await their commit, so the same bound applies to it.
//
// # Where to look
//
//   - budget.go: the memory limit for producers.
package ingest
