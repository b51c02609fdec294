// Package orderkeys measures what drain.order_key costs: throughput, memory, and the latency of other keys while some
// are stuck or busy. The daemon has default settings otherwise, and so sends one request for each event.
package orderkeys

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// Setup is a daemon and its endpoint.
type Setup struct {
	Weir    string
	Keyed   bool
	Latency time.Duration // of the endpoint
}

// event is a record. Step counts the events of one order from 1.
type event struct {
	Order  int    `json:"order"`
	Step   int    `json:"step"`
	Pushed int64  `json:"pushed,omitempty"` // in Unix nanoseconds, if its latency is measured
	Fails  bool   `json:"fails,omitempty"`
	Hangs  bool   `json:"hangs,omitempty"`
	Text   string `json:"text,omitempty"`
}

// run is one measurement.
type run struct {
	latency  time.Duration
	daemon   *proc.Daemon
	client   *weir.Client
	ended    chan struct{} // ends the requests that hang
	repaired atomic.Bool   // events no longer fail

	mu         sync.Mutex
	lastStep   map[int]int
	arrived    int
	inversions int
	latencies  []time.Duration
}

// with starts the programs in the empty directory dir, and calls measure.
func (s Setup) with(ctx context.Context, dir string, measure func(*run) error) error {
	r := &run{latency: s.Latency, lastStep: map[int]int{}, ended: make(chan struct{})}
	server, err := endpoint.Start(r.receive)
	if err != nil {
		return err
	}
	defer server.Close()
	defer close(r.ended)
	text := fmt.Sprintf("[sink]\ntype = \"http\"\n[sink.http]\nurl = %q\n", server.URL)
	if s.Keyed {
		text += "[drain]\norder_key = \"{.order}\"\n"
	}
	config := filepath.Join(dir, "weir.toml")
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return err
	}
	r.daemon, err = proc.Start(ctx, s.Weir, filepath.Join(dir, "data"), "--config", config)
	if err != nil {
		return err
	}
	defer r.daemon.End(os.Kill)
	r.client = weir.New(weir.Options{Path: r.daemon.Socket})
	defer r.client.Close()
	return measure(r)
}

func (r *run) receive(_ http.Header, body []byte) int {
	var e event
	if json.Unmarshal(body, &e) != nil {
		return http.StatusBadRequest
	}
	time.Sleep(r.latency)
	if e.Hangs {
		<-r.ended
	}
	if e.Hangs || e.Fails && !r.repaired.Load() {
		return http.StatusInternalServerError
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.arrived++
	if e.Step < r.lastStep[e.Order] {
		r.inversions++
	}
	r.lastStep[e.Order] = max(r.lastStep[e.Order], e.Step)
	if e.Pushed != 0 {
		r.latencies = append(r.latencies, time.Since(time.Unix(0, e.Pushed)))
	}
	return http.StatusNoContent
}

// push stores n events, which next returns.
func (r *run) push(ctx context.Context, n int, next func() event) error {
	for left := n; left > 0; {
		batch := make([][]byte, min(left, 1000))
		for i := range batch {
			batch[i], _ = json.Marshal(next()) // an event always encodes
		}
		acked, err := r.client.PushBatch(ctx, weir.Durable, batch)
		if err != nil || slices.Contains(acked, false) {
			return errors.Join(errors.New("order: the events were not stored"), err)
		}
		left -= len(batch)
	}
	return nil
}

// patience is how long a run waits without any arrival.
const patience = 2 * time.Minute

// await returns once n events have arrived.
func (r *run) await(ctx context.Context, n int) error {
	for before, since := 0, time.Now(); ctx.Err() == nil; time.Sleep(time.Millisecond) {
		r.mu.Lock()
		arrived := r.arrived
		r.mu.Unlock()
		switch {
		case arrived >= n:
			return nil
		case arrived > before:
			before, since = arrived, time.Now()
		case time.Since(since) > patience:
			return fmt.Errorf("order: only %d of %d events have arrived", arrived, n)
		}
	}
	return ctx.Err()
}

// Backlog is the result of Drain.
type Backlog struct {
	PerSecond  float64
	Inversions int // events that arrived after a later one of their order
	PeakRSS    int64
}

// Drain measures the delivery of a backlog of n events. orderOf returns the key of each.
func (s Setup) Drain(ctx context.Context, dir string, n int, orderOf func(i int) int) (b Backlog, err error) {
	err = s.with(ctx, dir, func(r *run) error {
		if err := r.daemon.Post(ctx, "/api/v1/drain/pause"); err != nil {
			return err
		}
		i, steps := 0, map[int]int{}
		err := r.push(ctx, n, func() event {
			order := orderOf(i)
			i++
			steps[order]++
			return event{Order: order, Step: steps[order]}
		})
		if err != nil {
			return err
		}
		began := time.Now()
		if err := r.daemon.Post(ctx, "/api/v1/drain/resume"); err != nil {
			return err
		}
		if err := r.await(ctx, n); err != nil {
			return err
		}
		b.PerSecond = float64(n) / time.Since(began).Seconds()
		usage, err := proc.UsageOf(r.daemon.PID())
		r.mu.Lock()
		defer r.mu.Unlock()
		b.Inversions = r.inversions
		b.PeakRSS = usage.PeakRSS
		return err
	})
	return b, err
}
