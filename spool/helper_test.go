package spool_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/logtest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(serviceDir); dir != "" {
		runService(dir)
	}
	goleak.VerifyTestMain(m)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// receiver records the calls of its function.
type receiver struct {
	answer func(ctx context.Context, payload string) error // nil accepts all

	mu       sync.Mutex
	accepted []string
	ids      map[string]record.ID
	running  int
	peak     int
}

func (r *receiver) send(ctx context.Context, rec record.Record) (err error) {
	r.mu.Lock()
	r.running++
	r.peak = max(r.peak, r.running)
	r.mu.Unlock()
	err = errors.New("panicked")
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.running--
		if r.ids == nil {
			r.ids = map[string]record.ID{}
		}
		r.ids[string(rec.Payload)] = rec.ID
		if err == nil {
			r.accepted = append(r.accepted, string(rec.Payload))
		}
	}()
	if r.answer == nil {
		return nil
	}
	return r.answer(ctx, string(rec.Payload))
}

// wantOnce fails the test unless exactly these records were accepted.
func (r *receiver) wantOnce(t *testing.T, want []string) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(slices.Sorted(slices.Values(r.accepted)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%d records were accepted, want each of %d once", len(r.accepted), len(want))
	}
}

func down(context.Context, string) error { return errors.New("connection refused") }

// taking returns an answer that ignores its context, as careless functions do.
func taking(d time.Duration) func(context.Context, string) error {
	return func(context.Context, string) error {
		time.Sleep(d)
		return nil
	}
}

// open returns a small queue that is closed with the test, and its log output.
func open(t *testing.T, dir string, to *receiver, o spool.Options) (*spool.Queue, *logtest.Output) {
	t.Helper()
	var out *logtest.Output
	o.Logger, out = logtest.New()
	o.MaxBytes = cmp.Or(o.MaxBytes, 4<<20)
	q, err := spool.Open(dir, sinks.Func(to.send), o)
	must(t, err)
	t.Cleanup(func() { must(t, q.Close()) })
	return q, out
}

func numbered(n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf(`{"key":%d,"n":%d}`, i%7, i))
	}
	return all
}

func push(t *testing.T, q *spool.Queue, texts ...string) {
	t.Helper()
	var payloads [][]byte
	for _, text := range texts {
		payloads = append(payloads, []byte(text))
	}
	must(t, q.Push(t.Context(), payloads...))
}

// wait takes a day of a synctest bubble for a hang.
func wait(t *testing.T, q *spool.Queue) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
	defer cancel()
	must(t, q.Wait(ctx))
}

// waitForFailure is like wait for a queue that has dead letters or a loss.
func waitForFailure(t *testing.T, q *spool.Queue, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
	defer cancel()
	if err := q.Wait(ctx); !errors.Is(err, spool.ErrUndelivered) || !strings.Contains(err.Error(), want) {
		t.Fatalf("Wait returned %v, want ErrUndelivered with %q", err, want)
	}
}

func wantStats(t *testing.T, q *spool.Queue, want spool.Stats) {
	t.Helper()
	if got := q.Stats(); got != want {
		t.Errorf("Stats = %+v, want %+v", got, want)
	}
}

// inBubble runs test with a new directory and a fake clock, so that its sleeps take no time.
func inBubble(t *testing.T, test func(t *testing.T, dir string)) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "a", "data")
	synctest.Test(t, func(t *testing.T) { test(t, dir) })
}
