package drain_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// simServer is how an endpoint behaves under load. Its zero value answers any number of requests at once.
type simServer struct {
	// Workers share a queue. They finish a request even after the gateway has answered it with 504.
	workers int
	work    time.Duration // for each record
	spread  float64       // of the logarithm of that time
	gateway time.Duration // 0 waits for ever
	// A request that has found no worker after poolTimeout gets 500, and is not worked on.
	poolTimeout time.Duration
	// Without workers, every request slows down once more than thrashes run, or fails once more than
	// refuses do. Beyond crashes, the server is gone for three seconds.
	thrashes, refuses, crashes int

	// A balancer takes turns among backends, of which some are sick. With sticky it does so for
	// connections, and the sink renews one after repeated failures.
	backends, sick int
	sickness       *simAnswer
	sticky         bool

	// A quota counts requests.
	quota, burst float64
	overQuota    *simAnswer
	limiter      *simLimiter

	shared *sync.Mutex // if several endpoints use it

	free    []time.Time // when each worker is, or when each running request ends
	turn    int
	idle    []simConn
	spent   float64
	spentAt time.Time
	backAt  time.Time
}

type simConn struct {
	backend, failures int
	busyTill          time.Time
}

// serve returns how long a request takes, and how it fails.
func (v *simServer) serve(random *rand.Rand, records int, latency time.Duration) (time.Duration, *simAnswer) {
	if v.shared != nil {
		v.shared.Lock()
		defer v.shared.Unlock()
	}
	now := time.Now()
	if now.Before(v.backAt) {
		return 0, &simRefused
	}
	if v.meetsSickBackend(now, latency+v.work) {
		return 0, v.sickness
	}
	if v.limiter != nil {
		if refusal := v.limiter.answer(now); refusal != nil {
			return 0, refusal
		}
	}
	if v.quota > 0 {
		v.spent, v.spentAt = max(v.spent-v.quota*now.Sub(v.spentAt).Seconds(), 0), now
		if v.spent+1 > v.burst {
			return 0, v.overQuota
		}
		v.spent++
	}
	took := time.Duration(float64(records) * float64(v.work) * math.Exp(random.NormFloat64()*v.spread-v.spread*v.spread/2))
	if v.workers == 0 {
		return v.serveAtOnce(now, took)
	}
	if v.free == nil {
		v.free = make([]time.Time, v.workers)
	}
	i := slices.Index(v.free, slices.MinFunc(v.free, time.Time.Compare))
	if v.poolTimeout > 0 && v.free[i].Sub(now) > v.poolTimeout {
		return v.poolTimeout, &sim500
	}
	if v.free[i].After(now) {
		took += v.free[i].Sub(now)
	}
	v.free[i] = now.Add(took)
	if v.gateway > 0 && took > v.gateway {
		return v.gateway, &sim504
	}
	return took, nil
}

func (v *simServer) serveAtOnce(now time.Time, took time.Duration) (time.Duration, *simAnswer) {
	v.free = slices.DeleteFunc(v.free, func(end time.Time) bool { return !end.After(now) })
	running := len(v.free) + 1
	switch {
	case v.crashes > 0 && running > v.crashes:
		v.backAt = now.Add(3 * time.Second)
		return 0, &simReset
	case v.refuses > 0 && running > v.refuses:
		return 0, v.sickness
	case v.thrashes > 0 && running > v.thrashes:
		took = took * time.Duration(running*running) / time.Duration(v.thrashes*v.thrashes)
	}
	v.free = append(v.free, now.Add(took))
	return took, nil
}

func (v *simServer) meetsSickBackend(now time.Time, busy time.Duration) bool {
	if v.backends == 0 {
		return false
	}
	next := func() int {
		v.turn++
		return v.turn % v.backends
	}
	if !v.sticky {
		return next() < v.sick
	}
	i := slices.IndexFunc(v.idle, func(c simConn) bool { return !c.busyTill.After(now) })
	if i < 0 {
		i, v.idle = len(v.idle), append(v.idle, simConn{backend: next()})
	}
	c := &v.idle[i]
	if c.failures == 2 {
		*c = simConn{backend: next()}
	}
	if c.backend < v.sick {
		c.failures++
		return true
	}
	c.busyTill = now.Add(busy)
	return false
}

func (v *simServer) String() string {
	if v.backends == 0 {
		return fmt.Sprintf("%d workers, %v each", v.workers, v.work)
	}
	return fmt.Sprintf("%d of %d answer %s, sticky %v", v.sick, v.backends, v.sickness.name, v.sticky)
}
