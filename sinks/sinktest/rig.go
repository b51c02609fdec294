package sinktest

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// DeliverAll retries failed records, as the drain would, until all of b is delivered. It returns
// the number of attempts. It gives up after WaitTimeout, or once the test has failed. It may be
// called concurrently.
func DeliverAll(t testing.TB, s sinks.Sink, b sinks.Batch) (attempts int) {
	t.Helper()
	deadline := time.Now().Add(WaitTimeout)
	for len(b.Records) > 0 && t.Context().Err() == nil {
		attempts++
		var left []record.Record
		var reason string
		for i, o := range s.Deliver(t.Context(), b) {
			switch o.Verdict {
			case sinks.Delivered:
			case sinks.Retry:
				left, reason = append(left, b.Records[i]), o.Reason
			default:
				t.Errorf("record %d: %+v", i, o)
			}
		}
		if len(left) > 0 && (time.Now().After(deadline) || t.Failed()) {
			t.Errorf("%d records are undelivered after %d attempts: %s", len(left), attempts, reason)
			break
		}
		b.Records, b.Key = left, record.BatchKey(left)
		b.Attempt++
	}
	return attempts
}

// In UnderKills, killCallers goroutines each deliver killBatches batches of killRecords records
// before each kill.
const (
	killCallers = 3
	killBatches = 2
	killRecords = 100
)

// UnderKills delivers batches concurrently while the server is killed and restarted kills times. It
// returns the batches once all are delivered.
func UnderKills(t *testing.T, s sinks.Sink, kills int, kill, start func()) []sinks.Batch {
	t.Helper()
	var mu sync.Mutex
	var all []sinks.Batch // guarded by mu
	attempts := 0         // guarded by mu
	next := func() sinks.Batch {
		mu.Lock()
		defer mu.Unlock()
		first := 1_000_000 + len(all)*killRecords // above any other index the test uses
		lines := make([]string, killRecords)
		for i := range lines {
			lines[i] = fmt.Sprintf(`{"n":%d}`, first+i)
		}
		all = append(all, BatchAt(first, lines...))
		return all[len(all)-1]
	}
	for range kills {
		killed := make(chan struct{})
		var warmedUp, done sync.WaitGroup
		warmedUp.Add(killCallers)
		for range killCallers {
			done.Go(func() {
				for i, last := 0, false; !last || i <= killBatches; i++ {
					if i == killBatches {
						warmedUp.Done()
					}
					select {
					case <-killed:
						last = true
					default:
					}
					n := DeliverAll(t, s, next())
					mu.Lock()
					attempts += n
					mu.Unlock()
				}
			})
		}
		warmedUp.Wait()
		kill()
		close(killed)
		start()
		done.Wait()
	}
	t.Logf("%d batches in %d attempts over %d kills", len(all), attempts, kills)
	return all
}

// Stored is a record as read back from a server.
type Stored struct{ ID, Payload string }

// WantStored checks that got contains every record of the batches, intact, and nothing else. It
// returns the number of duplicates.
func WantStored(t testing.TB, got []Stored, batches ...sinks.Batch) (duplicates int) {
	t.Helper()
	seen := map[Stored]int{}
	for _, r := range got {
		seen[r]++
	}
	for _, b := range batches {
		for _, r := range b.Records {
			want := Stored{r.ID.String(), string(r.Payload)}
			if seen[want] == 0 {
				t.Errorf("record %s, %.40q, is missing", r.ID, r.Payload)
				continue
			}
			duplicates += seen[want] - 1
			delete(seen, want)
		}
	}
	if len(seen) > 0 {
		t.Errorf("%d records are stored but were never delivered", len(seen))
	}
	return duplicates
}

// WantOnce is like WantStored, but also fails on duplicates.
func WantOnce(t testing.TB, got []Stored, batches ...sinks.Batch) {
	t.Helper()
	if n := WantStored(t, got, batches...); n != 0 {
		t.Errorf("%d records are stored more than once", n)
	}
}

// WantReload checks that the sink reloads a credential file, which must initially have the wrong
// contents. It expects a Hold whose reason contains wrong; after removing the file, a Hold whose
// reason starts with missing; and after writing right to the file, delivery. No reason may reveal
// right.
func WantReload(t *testing.T, s sinks.Sink, file, wrong, missing, right string) {
	t.Helper()
	b := Batch("read again", 1)
	deliver := func(when string, want sinks.Verdict) (reason string) {
		t.Helper()
		o := s.Deliver(t.Context(), b)[0]
		if o.Verdict != want || strings.Contains(o.Reason, right) {
			t.Errorf("%s: %+v, want %v", when, o, want)
		}
		return o.Reason
	}
	if reason := deliver("with the wrong file", sinks.Hold); !strings.Contains(reason, wrong) {
		t.Errorf("with the wrong file: %s, want %s", reason, wrong)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if reason := deliver("without the file", sinks.Hold); !strings.HasPrefix(reason, missing) {
		t.Errorf("without the file: %s, want %s", reason, missing)
	}
	WriteFile(t, file, right+"\n")
	deliver("with the right file", sinks.Delivered)
}

// CloseWithin closes the sink and fails the test if that takes longer than limit, which should be
// generous.
func CloseWithin(t *testing.T, s sinks.Sink, limit time.Duration) {
	t.Helper()
	closed := make(chan error, 1)
	go func() { closed <- s.Close() }()
	hang := time.NewTimer(limit)
	defer hang.Stop()
	select {
	case err := <-closed:
		if err != nil {
			t.Errorf("Close: %v", err)
		}
	case <-hang.C:
		t.Fatal("Close blocked on the server")
	}
}

// WantCheckErrors checks that good passes Check, and that each change to it produces exactly the expected
// error.
func WantCheckErrors[O interface{ Check() error }](t *testing.T, good O, changes map[string]struct {
	Change func(o *O)
	Want   string
},
) {
	t.Helper()
	if err := good.Check(); err != nil {
		t.Errorf("good options: %v", err)
	}
	for name, tc := range changes {
		t.Run(name, func(t *testing.T) {
			o := good
			tc.Change(&o)
			if err := o.Check(); err == nil || err.Error() != tc.Want {
				t.Errorf("got %v, want %s", err, tc.Want)
			}
		})
	}
}
