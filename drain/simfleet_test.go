package drain_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// The shared API has fleetWorkers, and a full request takes one of them for fleetWork. Its other users make a request
// in every fleetTick, which is a tenth of the capacity.
const (
	fleetWorkers = 8
	fleetWork    = 200 * ms
	fleetTick    = 250 * ms
)

// simFleet is several drains that share a server with its other users.
type simFleet struct {
	senders []*sim
	server  *simServer
	random  *rand.Rand
	batch   int // records in a full request

	// Of the other users:
	waits  []time.Duration
	errors int
}

func startFleet(t *testing.T, seed uint64, senders, batch int, server simServer) *simFleet {
	server.workers = fleetWorkers
	server.work = fleetWork / time.Duration(batch)
	server.spread = 0.3
	server.shared = new(sync.Mutex)
	f := &simFleet{server: &server, random: rand.New(rand.NewPCG(seed, 5)), batch: batch}
	c := simConfig{shards: 1, concurrency: 1024}
	if batch > 1 {
		c = simConfig{shards: 1, opts: drain.Options{BatchRecords: batch}}
	}
	for i := range uint64(senders) {
		f.senders = append(f.senders, startSim(t, 100*seed+i, c, &simEndpoint{latency: ms, server: f.server}))
	}
	f.senders[0].wait(time.Duration(f.random.Int64N(int64(time.Minute)))) // incidents begin at any time of the clock
	return f
}

// recordsIn returns how many records the healthy server can accept in that time.
func (f *simFleet) recordsIn(d time.Duration) float64 {
	return fleetWorkers * float64(f.batch) * d.Seconds() / fleetWork.Seconds()
}

// run lets time pass, with input at that share of the capacity.
func (f *simFleet) run(length time.Duration, input float64) {
	for range length / fleetTick {
		counts := make([]int, len(f.senders))
		for range int(input * f.recordsIn(fleetTick)) {
			counts[f.random.IntN(len(counts))]++
		}
		took, failure := f.server.serve(f.random, f.batch, 0)
		f.waits = append(f.waits, took)
		if failure != nil {
			f.errors++
		}
		for i, s := range f.senders {
			s.push(0, "small", records(counts[i], nil)...)
		}
		f.senders[0].wait(fleetTick)
	}
}

func (f *simFleet) change(change func(*simServer)) {
	f.server.shared.Lock()
	defer f.server.shared.Unlock()
	change(f.server)
}

func (f *simFleet) confirmed() (n int) {
	for _, s := range f.senders {
		n += s.confirmed()
	}
	return n
}

// measure is like run. Its share is of the capacity that the other users leave.
func (f *simFleet) measure(length time.Duration, input float64) simResult {
	began, before := time.Now(), f.confirmed()
	f.waits = nil
	f.errors = 0
	f.run(length, input)

	capacity := fleetWorkers * length.Seconds() / f.server.work.Seconds()
	ofOthers := float64(len(f.waits) * f.batch)
	slices.Sort(f.waits)
	result := resultOf(began, f.senders...)
	result.share = 100 * float64(f.confirmed()-before) / (capacity - ofOthers)
	result.othersWait = f.waits[len(f.waits)/2].Seconds()
	result.othersErrors = 100 * float64(f.errors) / float64(len(f.waits))
	return result
}

// afterOutage pushes the input of the outage and of the catch-up at once, which saves the test much time.
func (f *simFleet) afterOutage() simResult {
	const outage, catchUp = 20 * time.Second, 3 * time.Minute
	f.run(20*time.Second, 0.3)
	f.change(func(v *simServer) { v.backAt = time.Now().Add(outage) })
	for _, s := range f.senders {
		s.push(0, "small", records(int(1.2*f.recordsIn(catchUp))/len(f.senders), nil)...)
	}
	f.run(outage, 0)
	return f.measure(catchUp, 0)
}

func (f *simFleet) afterStall() simResult {
	const stall, input = 20 * time.Second, 0.6
	f.run(20*time.Second, input)
	f.change(func(v *simServer) { v.free = slices.Repeat([]time.Time{time.Now().Add(stall)}, fleetWorkers) })
	f.run(stall, input)
	return f.measure(2*stall, input)
}

func (f *simFleet) withLessCapacity() simResult {
	const input = 0.5
	f.run(20*time.Second, input)
	f.change(func(v *simServer) { v.work *= 2 })
	return f.measure(2*time.Minute, input)
}

// Any two of size, incident, server and format meet in some row. Package pace has the longer histories.
func TestAFleetSparesTheOtherUsers(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	servers := []struct {
		name string
		simServer
	}{
		{"a queue", simServer{}},
		{"a pool", simServer{poolTimeout: 2 * time.Second}},
		{"a gateway", simServer{gateway: 5 * time.Second}},
	}
	incidents := []struct {
		name string
		run  func(*simFleet) simResult
	}{
		{"an outage", (*simFleet).afterOutage},
		{"a stall", (*simFleet).afterStall},
		{"half the capacity", (*simFleet).withLessCapacity},
	}
	for i, senders := range []int{3, 10, 20} {
		for j, incident := range incidents {
			for k, batch := range []int{1, 5} {
				server := servers[(i+j+k)%len(servers)]
				t.Run(fmt.Sprintf("%s,%s,senders=%d,batch=%d", incident.name, server.name, senders, batch), func(t *testing.T) {
					sampleOf(t, i+j+k, 6)
					checkResults(t, func(t *testing.T, seed uint64) simResult {
						return incident.run(startFleet(t, seed, senders, batch, server.simServer))
					})
				})
			}
		}
	}
}
