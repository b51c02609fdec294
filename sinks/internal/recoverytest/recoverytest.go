// Package recoverytest checks a sink against a server on which an operator makes a change and then
// undoes it: a permission is withdrawn and restored, or a target is dropped and created again. A target
// is a topic, stream, table, bucket or queue.
//
// Clients cache what they know about a target, and a server can deduplicate by that state. In every
// scenario, therefore:
//
//   - each record that the sink reports as delivered is on the server, unless it was dropped with its target;
//   - no record is rejected, because none is at fault;
//   - delivery resumes, with the same sink.
package recoverytest

import (
	"crypto/rand"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Fixture is a new sink, and its empty targets.
type Fixture struct {
	Sink sinks.Sink
	// Target names the target that the fault hits. A record names its target in the field {.to}, and as its host.
	Target string
	// Other, unless it is empty, names a second target of the same sink, which the fault spares.
	Other string
	// Stored reads a target. It is called only at the end of a scenario.
	Stored func(target string) []sinktest.Stored

	// Break begins the fault, and Restore ends it. Each returns once the change has taken effect.
	Break, Restore func()
	// Drops says that Break deletes the records in Target.
	Drops bool
	// Idle, unless it is nil, makes the sink's client do what it does by itself in a long quiet period.
	Idle func()
}

// Run runs each scenario with a fixture of its own.
func Run(t *testing.T, open func(*testing.T) Fixture) {
	t.Run("quiet throughout", func(t *testing.T) { quiet(newHistory(t, open(t)), false) })
	t.Run("quiet until a refusal", func(t *testing.T) { quiet(newHistory(t, open(t)), true) })
	t.Run("busy", func(t *testing.T) { busy(newHistory(t, open(t))) })
}

// quietBatches is how many batches are delivered before a fault, and how many after it. Kafka remembers
// this many of each producer, and takes a new batch with the numbers of an old one for a duplicate.
const quietBatches = 5

// quiet delivers one record at a time. If refused is set, one of them meets the fault.
func quiet(h *history, refused bool) {
	for range quietBatches {
		h.deliver(h.newRecords(h.Target))
	}
	h.beginFault()
	if h.Idle != nil {
		h.Idle()
	}
	if h.Other != "" {
		h.deliver(h.newRecords(h.Other))
	}
	next := h.newRecords(h.Target)
	if refused {
		if left := h.attempt(next); len(left) == 0 {
			h.t.Error("a record was reported as delivered during the fault")
		}
	}
	h.Restore()
	h.deliver(next)
	for range quietBatches - 1 {
		h.deliver(h.newRecords(h.Target))
	}
	h.check()
}

const (
	// busyCallers is the number of concurrent calls in busy.
	busyCallers = 3
	// busyBatches is how many batches each caller delivers before the fault, and at least how many after it.
	busyBatches = 3
)

// busy delivers concurrently from before the fault until after it. The fault lasts until it has stopped each caller.
func busy(h *history) {
	targets := []string{h.Target, h.Target, h.Target}
	if h.Other != "" {
		targets = []string{h.Target, h.Other, h.Target, h.Other}
	}
	var warmedUp, refused, done sync.WaitGroup
	var broken, restored atomic.Bool
	warmedUp.Add(busyCallers)
	refused.Add(busyCallers)
	for range busyCallers {
		done.Go(func() {
			for range busyBatches {
				h.deliver(h.newRecords(targets...))
			}
			warmedUp.Done()
			noteRefusal := sync.OnceFunc(refused.Done)
			defer noteRefusal()
			var left []addressed
			for !restored.Load() && h.mayContinue() {
				if len(left) == 0 {
					left = h.newRecords(targets...)
				}
				duringFault := broken.Load()
				left = h.attempt(left)
				if duringFault && len(left) > 0 {
					noteRefusal()
				}
			}
			h.deliver(left)
			for range busyBatches {
				h.deliver(h.newRecords(targets...))
			}
		})
	}
	defer done.Wait() // if the fixture ends the test, the callers see that it has failed
	warmedUp.Wait()
	h.beginFault()
	broken.Store(true)
	refused.Wait()
	h.Restore()
	restored.Store(true)
	done.Wait()
	h.check()
}

// Name returns a new name that is valid for any kind of target.
func Name() string { return "t" + strings.ToLower(rand.Text()[:12]) }
