// Package sinks defines the contract between the drain and the destinations it delivers to. A sink
// makes one attempt and reports an outcome for each record; only the drain decides whether and when
// to retry. Each sink is registered in sinkTypes, in cmd/weir/internal/config/sinks.go.
package sinks

import (
	"context"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// Sink delivers batches. Deliver may be called concurrently with different batches.
type Sink interface {
	// Deliver makes one attempt and returns exactly one outcome per record, in batch order. It must
	// return when ctx is done and must not retain any part of b. An identical batch may be passed
	// again after a restart or after any outcome other than Delivered.
	Deliver(ctx context.Context, b Batch) []Outcome
	// Close releases the sink's resources. It does not wait for running Deliver calls; their
	// contexts cancel them. Deliver is not called after Close.
	Close() error
}

// OneByOne is implemented by sinks that may send a separate request for each record. Such a sink
// gets smaller batches while the endpoint is throttling it.
type OneByOne interface{ OneByOne() bool }

// InOrder is implemented by sinks that may need to preserve record order. Such a sink gets small
// batches, one at a time per shard.
type InOrder interface{ InOrder() bool }

// Batch is the input of one Deliver call: consecutive records of one shard.
type Batch struct {
	Shard   int
	Records []record.Record
	// Key is record.BatchKey(Records). It is stable across attempts and restarts.
	Key record.ID
	// Attempt numbers the attempts at this batch, from 1. It resets when the daemon restarts.
	Attempt int
}

// Verdict classifies the result of sending one record.
type Verdict uint8

const (
	// Invalid is the zero value. A sink must not return it.
	Invalid Verdict = iota
	// Delivered means the destination has the record, with the configured durability.
	Delivered
	// Retry means the failure may be temporary.
	Retry
	// Hold means the endpoint is at fault, not the record: bad credentials, a wrong address or a
	// redirect.
	Hold
	// Split means the request was too large; smaller ones may succeed.
	Split
	// Reject means the endpoint rejected this record, or the batch because of one of its records.
	Reject
)

// String returns the name used in status output and metrics.
func (v Verdict) String() string {
	switch v {
	case Delivered:
		return "delivered"
	case Retry:
		return "retry"
	case Hold:
		return "hold"
	case Split:
		return "split"
	case Reject:
		return "reject"
	}
	return "invalid"
}

// Outcome is the result of an attempt for one record.
type Outcome struct {
	Verdict Verdict
	// Isolated, with Reject, means this record is known to be at fault: the format cannot encode
	// it, or the endpoint named it while accepting others in the same request. If it is false, the
	// drain searches for the bad record and compares it with others.
	Isolated bool
	// Unsent, with Retry or Hold, means no part of the record was sent, so the failure does not
	// count against it.
	Unsent bool
	// Status is the endpoint's status code, such as an HTTP status, or 0 if there is none.
	Status int
	// Reason describes the failure in at most 256 bytes, without control characters or secrets. It
	// is empty for Delivered.
	Reason string
	// RetryAfter is the minimum delay the endpoint requested, or 0.
	RetryAfter time.Duration
}

// Same returns n copies of o, for a result that applies to the whole batch.
func Same(n int, o Outcome) []Outcome {
	all := make([]Outcome, n)
	for i := range all {
		all[i] = o
	}
	return all
}

// Discard accepts and drops every record. It is used to benchmark the rest of the pipeline.
type Discard struct{}

// Deliver returns Delivered for every record, or Retry if ctx is already done.
func (Discard) Deliver(ctx context.Context, b Batch) []Outcome {
	if err := ctx.Err(); err != nil {
		return Same(len(b.Records), Outcome{Verdict: Retry, Reason: err.Error()})
	}
	return Same(len(b.Records), Outcome{Verdict: Delivered})
}

// Close returns nil.
func (Discard) Close() error { return nil }
