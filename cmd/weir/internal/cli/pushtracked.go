package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/wab/record"
)

// A round of tracked pushes has as many records and bytes as a plain push has in flight.
const (
	roundBatches = 4
	roundBytes   = 1 << 20
)

// errRefused ends a tracked push. The tally reports the refusal.
var errRefused = errors.New("a record was refused")

// trackedPush gathers records into rounds, each of which shares a sync, and prints their coordinates in order.
type trackedPush struct {
	client *weir.Client
	tier   record.Durability
	asJSON bool
	out    *bufio.Writer
	tally  *tally

	round [][]byte
	bytes int   // of round
	ended error // why nothing more is sent
}

func pushTracked(ctx context.Context, s streams, o pushOptions, c *weir.Client, in *input,
	tier record.Durability, t *tally,
) error {
	p := &trackedPush{client: c, tier: tier, asJSON: o.asJSON, out: bufio.NewWriter(s.out), tally: t}
	// A program may wait for a coordinate before it writes its next record, so no round waits for input.
	ahead := readAhead(in.source, func() error { return p.flush(ctx) })
	defer ahead.stop()
	if err := in.scan(ahead); err != nil {
		return err
	}
	for p.ended == nil && in.next() {
		p.round = append(p.round, bytes.Clone(in.record()))
		p.bytes += len(in.record())
		if len(p.round) >= roundBatches*o.batch || p.bytes >= roundBytes {
			_ = p.flush(ctx) // it ends the loop
		}
	}
	switch err := p.flush(ctx); err {
	case nil:
		return in.err()
	case errRefused:
		return nil
	default:
		return err
	}
}

// flush sends the round, and prints what is stored. It returns p.ended.
func (p *trackedPush) flush(ctx context.Context) error {
	if p.ended != nil || len(p.round) == 0 {
		return p.ended
	}
	for _, r := range p.client.PushTrackedAll(ctx, p.tier, p.round) {
		p.tally.read++
		p.tally.add(p.tally.read, r.Err)
		if r.Err == nil {
			p.print(r.Coordinate)
		}
		if weir.StateOf(r.Err) == weir.Refused { // the later ones are not sent
			p.ended = errRefused
			break
		}
	}
	p.round = p.round[:0]
	p.bytes = 0
	if err := p.out.Flush(); err != nil {
		p.ended = err
	}
	return p.ended
}

// print writes to p.out, whose Flush reports a failure.
func (p *trackedPush) print(at weir.Coordinate) {
	if !p.asJSON {
		fmt.Fprintf(p.out, "%s\t%d\t%s\n", at.Segment, at.Index, at.ID)
		return
	}
	_ = json.NewEncoder(p.out).Encode(struct {
		Segment string    `json:"segment"`
		Index   uint64    `json:"index"`
		ID      record.ID `json:"id"`
	}{at.Segment, at.Index, at.ID})
}

// aheadReader reads its source in a goroutine, and so knows whether a Read would have to wait.
type aheadReader struct {
	chunks  chan chunk
	current chunk
	// beforeWait is called before a Read waits for the source. If it fails, so does the Read.
	beforeWait func() error
	// stop lets the goroutine end after its present read.
	stop func()
}

// chunk is the result of one read of the source.
type chunk struct {
	text []byte
	err  error
}

func readAhead(source io.Reader, beforeWait func() error) *aheadReader {
	const chunkBytes = 64 << 10
	stopped := make(chan struct{})
	r := &aheadReader{
		chunks: make(chan chunk, roundBytes/chunkBytes), beforeWait: beforeWait, stop: func() { close(stopped) },
	}
	go func() {
		buffer := make([]byte, chunkBytes)
		for err := error(nil); err == nil; {
			var n int
			n, err = source.Read(buffer)
			select {
			case r.chunks <- chunk{bytes.Clone(buffer[:n]), err}:
			case <-stopped:
				return
			}
		}
	}()
	return r
}

func (r *aheadReader) Read(p []byte) (int, error) {
	for len(r.current.text) == 0 {
		if r.current.err != nil {
			return 0, r.current.err
		}
		if len(r.chunks) == 0 {
			if err := r.beforeWait(); err != nil {
				return 0, err
			}
		}
		r.current = <-r.chunks
	}
	n := copy(p, r.current.text)
	r.current.text = r.current.text[n:]
	return n, nil
}
