package trouble

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// Recovery is an endpoint that returns to a backlog, while new records arrive at a third of its capacity.
type Recovery struct {
	Weir       string
	Backlog    int
	FreshFirst bool
}

// Recovered is the result of a Recovery. Times count from the first accepted request.
type Recovered struct {
	P99     time.Duration // of the records that were pushed after settleTime
	Took    time.Duration // until every record had arrived
	PeakRSS int64
}

const (
	// The endpoint has this many workers, which together take capacity records a second.
	workers    = 4
	capacity   = 30_000
	settleTime = 5 * time.Second
	pushEvery  = 50 * time.Millisecond
)

// limitedEndpoint takes lines that begin with the time of their push, in Unix nanoseconds.
type limitedEndpoint struct {
	up   atomic.Bool
	busy chan struct{}

	mu          sync.Mutex
	first, last time.Time // accepted requests
	arrived     int
	delays      []time.Duration
}

func (e *limitedEndpoint) answer(_ http.Header, body []byte) int {
	if !e.up.Load() {
		return http.StatusBadGateway
	}
	e.busy <- struct{}{}
	time.Sleep(time.Duration(bytes.Count(body, []byte("\n"))) * workers * time.Second / capacity)
	<-e.busy
	e.mu.Lock()
	defer e.mu.Unlock()
	e.last = time.Now()
	e.first = cmp.Or(e.first, e.last)
	for line := range bytes.Lines(body) {
		digits, _, _ := bytes.Cut(line, []byte(" "))
		nanoseconds, _ := strconv.ParseInt(string(digits), 10, 64) // pushStamped wrote it
		e.arrived++
		if pushed := time.Unix(0, nanoseconds); pushed.Sub(e.first) >= settleTime {
			e.delays = append(e.delays, e.last.Sub(pushed))
		}
	}
	return http.StatusOK
}

// await returns once that many records have arrived.
func (e *limitedEndpoint) await(ctx context.Context, records int) error {
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		e.mu.Lock()
		done := e.arrived >= records
		e.mu.Unlock()
		if done {
			return nil
		}
	}
	return fmt.Errorf("trouble: wait for %d records: %w", records, ctx.Err())
}

// Run measures c in the empty directory dir. New records arrive for as long as the backlog alone would take.
func (c Recovery) Run(ctx context.Context, dir string) (r Recovered, err error) {
	e := &limitedEndpoint{busy: make(chan struct{}, workers)}
	server, err := endpoint.Start(e.answer)
	if err != nil {
		return r, err
	}
	defer server.Close()
	config := filepath.Join(dir, "weir.toml")
	text := fmt.Appendf(nil, "[sink]\ntype = \"http\"\n[sink.http]\nurl = %q\nformat = \"ndjson\"\n", server.URL)
	text = fmt.Appendf(text, "[drain]\nfresh_first = %v\n", c.FreshFirst)
	if err := os.WriteFile(config, text, 0o600); err != nil {
		return r, err
	}
	d, err := proc.Start(ctx, c.Weir, filepath.Join(dir, "data"), "--config", config)
	if err != nil {
		return r, err
	}
	defer d.End(os.Kill)
	client := weir.New(weir.Options{Path: d.Socket})
	defer client.Close()
	if err := pushStamped(ctx, client, c.Backlog); err != nil {
		return r, err
	}
	e.up.Store(true)
	err = e.await(ctx, 1)

	const each = capacity / 3 / int(time.Second/pushEvery)
	pushes := max(c.Backlog/3/each, int((settleTime+time.Second)/pushEvery))
	for i, began := 0, time.Now(); i < pushes && err == nil; i++ {
		time.Sleep(time.Until(began.Add(time.Duration(i) * pushEvery)))
		err = pushStamped(ctx, client, each)
	}
	if err == nil {
		err = e.await(ctx, c.Backlog+pushes*each)
	}
	if err != nil {
		return r, err
	}
	usage, err := proc.UsageOf(d.PID())
	e.mu.Lock()
	defer e.mu.Unlock()
	slices.Sort(e.delays)
	return Recovered{P99: e.delays[len(e.delays)*99/100], Took: e.last.Sub(e.first), PeakRSS: usage.PeakRSS}, err
}

// pushStamped stores n records of 100 bytes.
func pushStamped(ctx context.Context, client *weir.Client, n int) error {
	for ; n > 0; n -= 1000 {
		batch := slices.Repeat([][]byte{fmt.Appendf(nil, "%-100d", time.Now().UnixNano())}, min(n, 1000))
		if acked, err := client.PushBatch(ctx, weir.Durable, batch); err != nil || slices.Contains(acked, false) {
			return errors.Join(errors.New("trouble: the records were not stored"), err)
		}
	}
	return nil
}
