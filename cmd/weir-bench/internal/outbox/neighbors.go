package outbox

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/outboxrig"
)

// This file has the cases in which some rows could harm others, or weir the application.

// afterImport measures how long other aggregates wait behind one with more rows than max_rows.
func (t *trial) afterImport() error {
	const imported, others = 99, 20
	var arrived atomic.Int64
	t.Endpoint.Answer(func(r outboxrig.Request) int {
		time.Sleep(20 * time.Millisecond)
		if r.Aggregate != imported {
			arrived.Add(1)
		}
		return http.StatusOK
	})
	if _, err := t.startRelaying(withDefaults); err != nil {
		return err
	}
	if err := t.Insert(t.ctx, t.Rows/5, "import", fmt.Sprint(imported)); err != nil {
		return err
	}
	for round, when := range []string{"at once", "later"} {
		if err := t.Insert(t.ctx, others, when, "i"); err != nil {
			return err
		}
		began := time.Now()
		hasArrived := func() bool { return arrived.Load() == int64(others*(round+1)) }
		if err := outboxrig.Await(t.ctx, "the other aggregates", hasArrived); err != nil {
			return err
		}
		t.atMost("wait behind an import, "+when, time.Since(began).Seconds(), 5, " s")
	}
	return nil
}

// largeRows measures the memory in an outage, with rows of 16 MB under different keys.
func (t *trial) largeRows() error {
	t.Endpoint.AnswerAll(http.StatusServiceUnavailable)
	t.Endpoint.ForgetBodies()
	_, err := t.Query(t.ctx, fmt.Sprintf(`ALTER TABLE outbox ALTER payload TYPE text;
		INSERT INTO outbox (aggregate, payload) SELECT i, repeat('x', 16000000) FROM generate_series(1, %d) i`,
		max(t.Rows/25_000, 1)))
	if err != nil {
		return err
	}
	r, err := t.startRelaying(withDefaults)
	if err == nil {
		err = t.pause(t.Duration)
	}
	if err != nil {
		return err
	}
	usage, err := proc.UsageOf(r.PID())
	// The sizing page gives 20 + 12 + 3 × 16 + 32 MiB for the daemon and its sink, and 3 × 16 MiB for the outbox. The
	// resident memory can reach twice the sum.
	t.atMost("peak memory, outage with rows of 16 MB", float64(usage.PeakRSS)/mebibyte, 2*160, " MiB")
	return err
}
