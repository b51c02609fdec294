package drain

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/logtest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

// answering returns a sink that gives the record "bad" an outcome, and accepts the others.
func answering(bad func() sinks.Outcome) *script {
	return scripted(func(_ context.Context, b sinks.Batch) []sinks.Outcome {
		out := sinks.Same(len(b.Records), delivered)
		for i, r := range b.Records {
			if string(r.Payload) == "bad" {
				out[i] = bad()
			}
		}
		return out
	})
}

func rejected() sinks.Outcome {
	return sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: "no such customer"}
}

func TestALossIsLoggedWithoutAnObserver(t *testing.T) {
	for want, bad := range map[string]func() sinks.Outcome{
		"no such customer": rejected,
		"out of cheese":    func() sinks.Outcome { panic("out of cheese") },
		"items=3":          func() sinks.Outcome { return sinks.Outcome{Verdict: sinks.Delivered, ItemsDiscarded: 3} },
		"MaxAge":           func() sinks.Outcome { return sinks.Outcome{Verdict: sinks.Retry} },
	} {
		out := logtest.Default(t)
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t)
			b.push(0, "good", "bad")
			b.run(answering(bad), Options{MaxAge: time.Minute})
			advance(10 * time.Minute)
			b.close()
		})
		out.Want(t, want)
	}
}

func TestAnObserverReplacesTheLogOutput(t *testing.T) {
	out := logtest.Default(t)
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.push(0, "good", "bad")
		var dead atomic.Int64
		count := func(_, n int, _ string) { dead.Add(int64(n)) }
		b.run(answering(rejected), Options{Observer: Observer{DeadLettered: count}})
		advance(time.Minute)
		b.close()
		if dead.Load() != 1 || out.String() != "" {
			t.Errorf("%d dead letters were observed, and this was logged: %s", dead.Load(), out)
		}
	})
}

func TestADamagedStoreIsLoggedWithoutAnObserver(t *testing.T) {
	out := logtest.Default(t)
	synctest.Test(t, func(t *testing.T) {
		logDisk, deadDisk := vfstest.NewDisk(), vfstest.NewDisk()
		b := openFixture(t, logDisk, deadDisk, 1)
		b.run(answering(rejected), Options{})
		for range 3 {
			b.push(0, "good", "bad")
			advance(time.Minute)
		}
		b.close()
		files, err := deadDisk.ReadDir(".")
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(files, func(e vfs.Entry) bool { return strings.HasPrefix(e.Name, "letters_") })
		if err := deadDisk.ZeroSector(files[i].Name, segment.HeaderBytes); err != nil {
			t.Fatal(err)
		}
		b = openFixture(t, logDisk, deadDisk, 1)
		b.run(scripted(acceptAll), Options{})
		advance(time.Minute)
		b.close()
	})
	out.Want(t, "the dead-letter store is damaged")
}

func TestANilStoreIsRefused(t *testing.T) {
	_, err := New([]*wab.Shard{}, scripted(acceptAll), nil, Options{})
	if !errors.Is(err, errNoStore) {
		t.Errorf("got %v", err)
	}
}
