package shard

import (
	"context"

	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/wab"
)

// secondReaders starts readers of the log that run ahead of the shard's own batcher.
type secondReaders struct {
	loop     *send.Loop
	log      *source.Log
	turns    turn.Scheduler
	reporter Reporter
}

// secondReader reads one batch at a time.
type secondReader struct {
	stop  context.CancelFunc
	taken chan struct{} // capacity 1
}

// start reads from a position on, and calls offer with each batch on the loop's goroutine, possibly once after stop.
func (s secondReaders) start(from wab.Position, offer func(source.Batch)) *secondReader {
	ctx, cancel := context.WithCancel(s.loop.Context())
	r := &secondReader{stop: cancel, taken: make(chan struct{}, 1)}
	batcher := s.log.OpenAt(from, s.turns.Join())
	s.loop.Go(func() {
		_ = batcher.Run(ctx, source.Consumer{ // the shard's own batcher reports an error when it gets there
			Batch: func(b source.Batch) {
				s.loop.Post(func() { offer(b) })
				select {
				case <-r.taken:
				case <-ctx.Done():
				}
			},
			Failed:   func(error) {},
			Panicked: func(value any) error { return s.reporter.Panicked(false, value) },
		})
	})
	return r
}

// next asks for the batch after the one that was offered.
func (r *secondReader) next() { r.taken <- struct{}{} }
