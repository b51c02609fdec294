package drain

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// receiver simulates an endpoint with a fixed latency. It handles one request per record if single
// is set, and one per batch otherwise.
type receiver struct {
	single  bool
	latency time.Duration
	// respond returns the outcome of a request for these records.
	respond func(records []record.Record) sinks.Outcome

	mu         sync.Mutex
	accepted   map[string]time.Duration // time from append to delivery, by payload; guarded by mu
	order      []string                 // guarded by mu
	duplicates int                      // guarded by mu
}

func newReceiver(single bool, respond func([]record.Record) sinks.Outcome) *receiver {
	return &receiver{
		single: single, latency: 5 * time.Millisecond, respond: respond, accepted: map[string]time.Duration{},
	}
}

func (e *receiver) Close() error { return nil }

func (e *receiver) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if !e.single {
		return sinks.Same(len(b.Records), e.request(ctx, b.Records))
	}
	out := make([]sinks.Outcome, len(b.Records))
	const concurrency = 64
	for i := 0; i < len(out); i += concurrency {
		var wg sync.WaitGroup
		for j := i; j < min(i+concurrency, len(out)); j++ {
			wg.Go(func() { out[j] = e.request(ctx, b.Records[j:j+1]) })
		}
		wg.Wait()
	}
	return out
}

// slow is an outcome that takes as long as the HTTP sink's timeout.
var slow = sinks.Outcome{Verdict: sinks.Retry, Reason: "timed out waiting for a response"}

func (e *receiver) request(ctx context.Context, records []record.Record) sinks.Outcome {
	e.mu.Lock()
	o := e.respond(records)
	if o.Verdict == sinks.Delivered {
		for _, r := range records {
			p := string(r.Payload)
			if _, ok := e.accepted[p]; ok {
				e.duplicates++
				continue
			}
			e.accepted[p] = time.Since(r.Appended)
			e.order = append(e.order, p)
		}
	}
	e.mu.Unlock()
	wait := e.latency
	if o == slow {
		wait = 30 * time.Second
	}
	select {
	case <-time.After(wait):
	case <-ctx.Done():
		return sinks.Outcome{Verdict: sinks.Retry, Reason: "cut off"}
	}
	return o
}

// anyContains reports whether any record's payload contains text.
func anyContains(records []record.Record, text string) bool {
	return slices.ContainsFunc(records, func(r record.Record) bool {
		return strings.Contains(string(r.Payload),
			text)
	})
}

// failsOn returns o for every request with a record that contains text.
func failsOn(text string, o sinks.Outcome) func([]record.Record) sinks.Outcome {
	return func(records []record.Record) sinks.Outcome {
		if anyContains(records, text) {
			return o
		}
		return delivered
	}
}

// slowest returns the longest time from append to delivery.
func (e *receiver) slowest() (longest time.Duration) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, d := range e.accepted {
		longest = max(longest, d)
	}
	return longest
}

// kinds maps subtest names to values of receiver.single.
var kinds = map[string]bool{"a request for each record": true, "a request for each batch": false}

// A record that the endpoint never accepts is found and dead-lettered, whatever its position and
// error. The other records are delivered once.
func TestFailingRecordDoesNotBlockOthers(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	for name, single := range kinds {
		for _, inFlight := range []int{1, 4} {
			for _, o := range []sinks.Outcome{
				fails(sinks.Retry, 500), fails(sinks.Retry, 503), fails(sinks.Retry, 0), fails(sinks.Hold, 403),
				fails(sinks.Reject, 400), slow,
			} {
				for _, at := range []int{0, 300} {
					t.Run(fmt.Sprintf("%s/%d in flight/%s/at %d", name, inFlight, o.Reason, at), func(t *testing.T) {
						bubble(t, func(t *testing.T, b *fixture) { oneFailing(t, b, single, inFlight, o, at) })
					})
				}
			}
		}
	}
}

func oneFailing(t *testing.T, b *fixture, single bool, inFlight int, o sinks.Outcome, at int) {
	e := newReceiver(single, failsOn("bad", o))
	all := numbered(0, 600)
	all[at] = "bad"
	b.push(0, all...)
	b.run(e, Options{MaxInFlight: inFlight, BatchRecords: 200})
	n, started := len(all), time.Now()
	for len(b.letters()) == 0 && time.Since(started) < time.Hour {
		b.push(0, fmt.Sprint("later ", n))
		n++
		advance(200 * time.Millisecond)
	}
	took := time.Since(started)
	advance(time.Minute)
	letters := b.letters()
	if len(letters) != 1 || string(letters[0].Payload) != "bad" || letters[0].Reason != o.Reason ||
		letters[0].Attempts < 2 {
		t.Errorf("letters: %.300v", letters)
	}
	if len(e.accepted) != n-1 || e.duplicates > 0 {
		t.Errorf("the endpoint has %d records and %d duplicates, want %d and 0", len(e.accepted), e.duplicates, n-1)
	}
	t.Logf("dead-lettered after %v and %d requests; slowest other %v", took, b.shard(0).Attempts, e.slowest())
	b.close()
}

// trickle pushes one record per second for d and returns the number pushed.
func (b *fixture) trickle(name string, d time.Duration) int {
	b.t.Helper()
	n := int(d / time.Second)
	for i := range n {
		b.push(0, fmt.Sprint(name, " ", i))
		advance(time.Second)
	}
	return n
}

// wantNoLetter fails the test if a record is missing or was ever a final dead letter, or if more than
// parked were parked on the way.
func (b *fixture) wantNoLetter(e *receiver, pushed, parked int) {
	b.t.Helper()
	if st := b.shard(0); st.Final != 0 || int(st.Parked) > parked || len(b.letters()) != 0 {
		b.t.Errorf("%d final dead letters, %d left, %d parked; want none, and at most %d parked", st.Final,
			len(b.letters()), st.Parked, parked)
	}
	if len(e.accepted) != pushed {
		b.t.Errorf("the endpoint has %d records, want %d", len(e.accepted), pushed)
	}
}

// An outage causes no dead letters, whatever its length and error, and delivery resumes soon after
// it ends.
func TestOutageCausesNoDeadLetters(t *testing.T) {
	t.Parallel()
	for name, single := range kinds {
		for _, o := range []sinks.Outcome{
			fails(sinks.Retry, 500), fails(sinks.Retry, 503), fails(sinks.Retry, 0),
			fails(sinks.Hold, 403), slow,
		} {
			t.Run(name+"/"+o.Reason, func(t *testing.T) {
				bubble(t, func(t *testing.T, b *fixture) {
					down := false
					e := newReceiver(single, func([]record.Record) sinks.Outcome {
						if down {
							return o
						}
						return delivered
					})
					b.run(e, Options{BatchRecords: 200})
					n := b.trickle("before", 10*time.Second)
					e.mu.Lock()
					down = true
					e.mu.Unlock()
					b.push(0, numbered(0, 600)...)
					n += 600 + b.trickle("during", time.Minute)
					advance(testtier.Size(5*time.Minute, time.Hour))
					e.mu.Lock()
					down = false
					e.mu.Unlock()
					advance(2 * time.Minute)
					b.wantNoLetter(e, n, 0)
					b.close()
				})
			})
		}
	}
}

// Random failures cause no dead letters at any failure rate.
func TestRandomFailuresCauseNoDeadLetters(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	for name, single := range kinds {
		for _, chance := range []float64{0.1, 0.3, 0.5, 0.7} {
			for _, inFlight := range []int{1, 4} {
				t.Run(fmt.Sprintf("%s/%v/%d in flight", name, chance, inFlight), func(t *testing.T) {
					for seed := range uint64(3) {
						bubble(t, func(t *testing.T, b *fixture) {
							random := rand.New(rand.NewPCG(seed, 1))
							e := newReceiver(single, func([]record.Record) sinks.Outcome {
								if random.Float64() < chance {
									return fails(sinks.Retry, 500)
								}
								return delivered
							})
							b.push(0, numbered(0, 2000)...)
							b.run(e, Options{MaxInFlight: inFlight, BatchRecords: 100})
							n := 2000 + b.trickle("later", 3*time.Minute)
							advance(time.Hour)
							b.wantNoLetter(e, n, n/20)
							b.close()
						})
					}
				})
			}
		}
	}
}

// Neither a flapping endpoint nor a proxy that routes every other request to a broken server causes
// dead letters.
func TestFlappingEndpointCausesNoDeadLetters(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	for name, single := range kinds {
		for _, period := range []time.Duration{0, 10 * time.Millisecond, 10 * time.Second, 2 * time.Minute} {
			for _, inFlight := range []int{1, 4} {
				t.Run(fmt.Sprintf("%s/%v/%d in flight", name, period, inFlight), func(t *testing.T) {
					bubble(t, func(t *testing.T, b *fixture) {
						random := rand.New(rand.NewPCG(5, 1))
						started, calls := time.Now(), 0
						e := newReceiver(single, func([]record.Record) sinks.Outcome {
							calls++
							if period == 0 && calls%2 == 0 || period > 0 && time.Since(started)/period%2 == 1 {
								return fails(sinks.Retry, 500)
							}
							return delivered
						})
						b.push(0, numbered(0, 1000)...)
						var mu sync.Mutex
						b.run(e, Options{MaxInFlight: inFlight, BatchRecords: 100, Jitter: func() float64 {
							mu.Lock()
							defer mu.Unlock()
							return random.Float64()
						}})
						n := 1000 + b.trickle("later", 10*time.Minute)
						advance(time.Hour)
						b.wantNoLetter(e, n, n/20)
						b.close()
					})
				})
			}
		}
	}
}

// Successes in one shard are not evidence against another shard's records. A shard whose records
// all fail waits.
func TestShardThatIsNeverAcceptedWaits(t *testing.T) {
	for _, o := range []sinks.Outcome{fails(sinks.Retry, 500), fails(sinks.Reject, 400)} {
		t.Run(o.Reason, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := openFixture(t, vfstest.NewDisk(), vfstest.NewDisk(), 2)
				healthy := false
				e := newReceiver(false, func(records []record.Record) sinks.Outcome {
					if !healthy && anyContains(records, "sick") {
						return o
					}
					return delivered
				})
				b.run(e, Options{})
				for i := range 1000 {
					b.push(0, fmt.Sprint("sick ", i))
					b.push(1, fmt.Sprint("fine ", i))
					advance(time.Second)
				}
				if n := b.shard(0).DeadLettered; n > blame.Credit {
					t.Errorf("%d records were dead-lettered", n)
				}
				if n := b.shard(1).Delivered; n < 999 {
					t.Errorf("%d records of the other shard were delivered, want 1,000", n)
				}
				e.mu.Lock()
				healthy = true
				e.mu.Unlock()
				advance(10 * time.Minute)
				if len(e.accepted) != 2000 || len(b.letters()) != 0 {
					t.Errorf("the endpoint has %d records, want 2,000; %d letters", len(e.accepted), len(b.letters()))
				}
				b.close()
			})
		})
	}
}

// An endpoint that rejects everything causes a hold, not final dead letters. Delivery resumes when it
// recovers.
func TestEndpointThatRejectsEverythingIsHeld(t *testing.T) {
	t.Parallel()
	for name, single := range kinds {
		for _, count := range []int{1, 5, 100, 1000} {
			for _, inFlight := range []int{1, 4} {
				t.Run(fmt.Sprintf("%s/%d records/%d in flight", name, count, inFlight), func(t *testing.T) {
					bubble(t, func(t *testing.T, b *fixture) {
						healthy := false
						e := newReceiver(single, func([]record.Record) sinks.Outcome {
							if !healthy {
								return fails(sinks.Reject, 422)
							}
							return delivered
						})
						b.push(0, numbered(0, count)...)
						b.run(e, Options{MaxInFlight: inFlight, BatchRecords: 200})
						advance(time.Hour)
						st := b.shard(0)
						if count > blame.Credit && st.State != Held {
							t.Errorf("state %v, want held", st.State)
						}
						if dead := b.dead.Stats(); dead.Parked != dead.Letters || dead.Parked > blame.Credit {
							t.Errorf("%+v, want no final letter, and at most %d parked", dead, blame.Credit)
						}
						t.Logf("%d attempts, %d letters, %v", st.Attempts, len(b.letters()), st.State)
						e.mu.Lock()
						healthy = true
						e.mu.Unlock()
						advance(time.Hour)
						if len(e.accepted) != count || len(b.letters()) != 0 || b.shard(0).State != Idle {
							t.Errorf("the endpoint has %d records, want %d; %d letters, %v", len(e.accepted), count,
								len(b.letters()), b.shard(0).State)
						}
						b.close()
					})
				})
			}
		}
	}
}

// Consecutive bad records are dead-lettered. They are not mistaken for an endpoint fault while
// other records are accepted.
func TestManyBadRecordsInARow(t *testing.T) {
	t.Parallel()
	for name, single := range kinds {
		for _, o := range []sinks.Outcome{fails(sinks.Reject, 400), fails(sinks.Retry, 500)} {
			t.Run(name+"/"+o.Reason, func(t *testing.T) {
				bubble(t, func(t *testing.T, b *fixture) {
					e := newReceiver(single, failsOn("bad", o))
					all := numbered(0, 600)
					for i := 60; i < 120; i++ { // more than blame.Credit
						all[i] = fmt.Sprint("bad ", i)
					}
					b.push(0, all...)
					b.run(e, Options{BatchRecords: 200})
					n := b.trickle("later", 10*time.Minute)
					advance(time.Minute)
					if len(b.letters()) != 60 || len(e.accepted) != 540+n {
						t.Errorf("%d letters, want 60; %d records delivered, want %d", len(b.letters()),
							len(e.accepted), 540+n)
					}
					t.Logf("%d attempts, slowest %v", b.shard(0).Attempts, e.slowest())
					b.close()
				})
			})
		}
	}
}

// If every batch contains bad records, the good ones are still delivered and the bad ones are
// dead-lettered.
func TestBadRecordsInEveryBatch(t *testing.T) {
	t.Parallel()
	for name, single := range kinds {
		for _, o := range []sinks.Outcome{fails(sinks.Reject, 400), fails(sinks.Retry, 500)} {
			t.Run(name+"/"+o.Reason, func(t *testing.T) {
				bubble(t, func(t *testing.T, b *fixture) {
					e := newReceiver(single, failsOn("bad", o))
					all := numbered(0, 1000)
					for i := 7; i < len(all); i += 20 {
						all[i] = fmt.Sprint("bad ", i)
					}
					b.push(0, all...)
					b.run(e, Options{BatchRecords: 125})
					advance(5 * time.Minute)
					if len(b.letters()) != 50 || len(e.accepted) != 950 {
						t.Errorf("%d letters, want 50; %d records delivered, want 950", len(b.letters()),
							len(e.accepted))
					}
					b.close()
				})
			})
		}
	}
}

// A rejected record is retried once after another record is accepted, not once for every concurrent
// request that succeeds.
func TestRejectedRecordIsRetriedOnce(t *testing.T) {
	bubble(t, func(t *testing.T, b *fixture) {
		tries := 0 // guarded by receiver.mu
		e := newReceiver(true, func(records []record.Record) sinks.Outcome {
			if anyContains(records, "bad") {
				tries++
				return fails(sinks.Reject, 422)
			}
			return delivered
		})
		all := numbered(0, 50_000)
		bad := 0
		for i := 499; i < len(all); i += 500 {
			all[i] = fmt.Sprint("bad ", i)
			bad++
		}
		b.push(0, all...)
		b.run(e, Options{BatchRecords: 100})
		advance(5 * time.Minute)
		if n := len(b.letters()); n != bad || len(e.accepted) != len(all)-bad {
			t.Errorf("%d letters, want %d; %d records delivered, want %d", n, bad, len(e.accepted), len(all)-bad)
		}
		if tries > 3*bad {
			t.Errorf("%d records were sent %d times", bad, tries)
		}
		b.close()
	})
}
