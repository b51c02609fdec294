// Package quota measures how much of a request quota a weir binary uses, and how many of its requests are
// refused. The limiter is nginx's limit_req.
package quota

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// Case is a quota and the daemons that share it.
type Case struct {
	PerMinute  int
	Burst      int
	Status     int // of a refusal
	RetryAfter int // in seconds; 0 sends no such header
	Format     string
	Senders    int
}

func (c Case) String() string {
	name := fmt.Sprintf("%d/min, burst %d, %d, %s", c.PerMinute, c.Burst, c.Status, c.Format)
	if c.RetryAfter > 0 {
		name += ", Retry-After"
	}
	if c.Senders > 1 {
		name += fmt.Sprintf(", %d senders", c.Senders)
	}
	return name
}

// Cases returns the rows of the table.
func Cases() []Case {
	return []Case{
		{PerMinute: 10, Burst: 5, Status: 429, Format: "ndjson", Senders: 1},
		{PerMinute: 10, Burst: 5, Status: 503, Format: "ndjson", Senders: 1},
		{PerMinute: 30, Burst: 5, Status: 429, Format: "ndjson", Senders: 1},
		{PerMinute: 30, Burst: 0, Status: 429, Format: "raw", Senders: 1},
		{PerMinute: 30, Burst: 5, Status: 429, Format: "raw", Senders: 1, RetryAfter: 2},
		{PerMinute: 60, Burst: 5, Status: 429, Format: "ndjson", Senders: 1},
		{PerMinute: 100, Burst: 5, Status: 429, Format: "ndjson", Senders: 6},
		{PerMinute: 600, Burst: 5, Status: 429, Format: "raw", Senders: 1},
		{PerMinute: 600, Burst: 0, Status: 503, Format: "raw", Senders: 1},
	}
}

// Options are the programs and the times of a run.
type Options struct {
	Weir, Nginx      string
	WarmUp, Duration time.Duration
}

// Result counts requests.
type Result struct{ Accepted, Refused int }

// batchRecords is the only setting that is not the default. It keeps the backlog small.
const batchRecords = 10

// Run measures c in the empty directory dir, and returns the requests after the warm-up.
func Run(ctx context.Context, dir string, c Case, o Options) (Result, error) {
	backend, err := endpoint.Start(func(http.Header, []byte) int { return http.StatusOK })
	if err != nil {
		return Result{}, err
	}
	defer backend.Close()
	limiter, err := startNginx(ctx, o.Nginx, dir, c, backend.URL)
	if err != nil {
		return Result{}, err
	}
	defer limiter.End(os.Kill)

	config := filepath.Join(dir, "weir.toml")
	text := fmt.Sprintf("[drain]\nbatch_records = %d\n[sink]\ntype = \"http\"\n[sink.http]\nurl = %q\nformat = %q\n",
		batchRecords, limiter.url, c.Format)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return Result{}, err
	}
	minutes := int((o.WarmUp + o.Duration).Minutes()) + 2
	for i := range c.Senders {
		d, err := proc.Start(ctx, o.Weir, filepath.Join(dir, fmt.Sprint("data", i)), "--config", config)
		if err != nil {
			return Result{}, err
		}
		defer d.End(os.Kill)
		if err := push(ctx, d.Socket, minutes*c.PerMinute*batchRecords); err != nil {
			return Result{}, err
		}
	}
	before, err := limiter.countAfter(ctx, o.WarmUp)
	if err != nil {
		return Result{}, err
	}
	after, err := limiter.countAfter(ctx, o.Duration)
	return Result{Accepted: after.Accepted - before.Accepted, Refused: after.Refused - before.Refused}, err
}

// push stores a backlog of that many records.
func push(ctx context.Context, socket string, records int) error {
	client := weir.New(weir.Options{Path: socket})
	defer client.Close()
	for batch := range slices.Chunk(slices.Repeat([][]byte{[]byte("{}")}, records), 1000) {
		acked, err := client.PushBatch(ctx, weir.Durable, batch)
		if err != nil || slices.Contains(acked, false) {
			return errors.Join(errors.New("quota: the backlog was not stored"), err)
		}
	}
	return nil
}
