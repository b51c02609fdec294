package replay

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/account"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Print and Count read this much at a time.
const (
	batchRecords = 1000
	batchBytes   = 1 << 20
)

// Count reads the records, and sends nothing.
func (p *Plan) Count(ctx context.Context, progress func(Progress)) Result {
	return p.copyTo(ctx, sinks.Discard{}, "could not count", progress)
}

// Print writes the records as the file sink does, one shard after the other.
func (p *Plan) Print(ctx context.Context, out io.Writer, progress func(Progress)) Result {
	return p.copyTo(ctx, p.records.Wrap(&lineSink{out: out}), "could not print", progress)
}

// copyTo needs no drain, because a retry cannot help these sinks. failure introduces a rejected record.
func (p *Plan) copyTo(ctx context.Context, to sinks.Sink, failure string, progress func(Progress)) Result {
	var r Result
	var err error
	for _, s := range p.shards {
		reader := s.NewReader(s.selected[0].From)
		reader.OnlySet(p.routings.candidates())
		for err == nil && ctx.Err() == nil && !s.atEnd() {
			err = s.copyBatch(context.WithoutCancel(ctx), reader, to, failure, &r)
			progress(Progress{Records: r.Records, Percent: p.percent})
		}
		reader.Close() // read-only
	}
	if err != nil {
		r.Problems = append(r.Problems, err.Error())
	}
	return p.complete(r)
}

// copyBatch passes on the next records, and adds them to r.
func (s *shard) copyBatch(ctx context.Context, reader *wab.Reader, to sinks.Sink, failure string, r *Result) error {
	batch, err := reader.Next(nil, batchRecords, batchBytes, wab.Position{})
	if err != nil {
		return err
	}
	var positions locator
	batch = slices.DeleteFunc(batch, func(stored record.Record) bool {
		return !s.takes(stored.Source, positions.of(&stored))
	})
	var outcomes []sinks.Outcome
	if len(batch) > 0 {
		outcomes = to.Deliver(ctx, sinks.Batch{Shard: s.number, Records: batch, Attempt: 1})
	}
	for i, o := range outcomes {
		switch o.Verdict {
		case sinks.Delivered:
			r.Records++
			r.Bytes += uint64(len(batch[i].Payload))
		case sinks.Reject:
			s.noteRefused(positions.of(&batch[i]))
			if len(r.Problems) < maxProblems {
				r.Problems = append(r.Problems, fmt.Sprintf("%s %s: %s", failure, batch[i].ID, o.Reason))
			}
		default:
			return fmt.Errorf("print the records: %s", o.Reason)
		}
	}
	s.Confirm(reader.Position(), nil)
	return nil
}

// locator finds the positions of records. It parses an address only when that changes.
type locator struct {
	address string
	last    wab.Position
}

func (l *locator) of(r *record.Record) wab.Position {
	if r.Segment != l.address {
		l.address = r.Segment
		_, l.last, _ = account.Place(r.Segment, r.Index) // the log made it
	}
	return wab.Position{Segment: l.last.Segment, Index: r.Index}
}

// lineSink writes JSON lines. It is not safe for concurrent use.
type lineSink struct {
	out   io.Writer
	lines []byte
}

func (s *lineSink) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	s.lines = s.lines[:0]
	for i := range b.Records {
		s.lines = filesink.AppendLine(s.lines, &b.Records[i], false)
	}
	if _, err := s.out.Write(s.lines); err != nil {
		return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason(err.Error())})
	}
	return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Delivered})
}

func (*lineSink) Close() error { return nil }
