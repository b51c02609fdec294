package httpsource

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// minIdle is how long a connection must have had no request before it may be closed for a new one. Otherwise, an
	// overloaded source would break the connections of busy senders between two requests, instead of answering 503.
	minIdle = 500 * time.Millisecond
	// maxLingering limits the evicted HTTP/2 connections that are still open. net/http closes one a second after its
	// GOAWAY, unless the client does so earlier.
	maxLingering = 32
	// minLinger is the time that an evicted connection has to send GOAWAY before it may be closed for another.
	minLinger = 50 * time.Millisecond
)

// connections holds a source's open connections, and evicts idle ones. Closing one of those loses no ack.
type connections struct {
	// evictsUnverified lets a connection that has shown no valid signature go too, if none is idle; see proof.
	evictsUnverified bool

	mu        sync.Mutex
	counted   map[*connection]bool // those that count against the limit
	lingering []evicted            // oldest first
	lastFull  time.Time            // when takeOldest last failed
	stopped   bool
	open      sync.WaitGroup
}

type evicted struct {
	conn *connection
	at   time.Time
}

// add reports whether there is room for c. If so, closing c removes it.
func (all *connections) add(c *connection, limit int) bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.stopped || len(all.counted) >= limit {
		return false
	}
	if all.counted == nil {
		all.counted = map[*connection]bool{}
	}
	c.since = time.Now()
	c.proof.since = c.since
	c.onClose = all.remove
	all.counted[c] = true
	all.open.Add(1)
	return true
}

func (all *connections) remove(c *connection) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.counted, c)
	all.lingering = slices.DeleteFunc(all.lingering, func(e evicted) bool { return e.conn == c })
	all.open.Done()
}

func (all *connections) count() int {
	all.mu.Lock()
	defer all.mu.Unlock()
	return len(all.counted)
}

// stop refuses further connections, and returns those that are open.
func (all *connections) stop() []*connection {
	all.mu.Lock()
	all.stopped = true
	all.mu.Unlock()
	return all.list()
}

// list returns the open connections.
func (all *connections) list() []*connection {
	all.mu.Lock()
	defer all.mu.Unlock()
	open := slices.Collect(maps.Keys(all.counted))
	for _, e := range all.lingering {
		open = append(open, e.conn)
	}
	return open
}

// makeRoom evicts the connection that oldestLocked chooses, if any. It waits up to minIdle for one to qualify,
// because some senders never retry a 503.
func (all *connections) makeRoom() {
	if !all.evictsUnverified {
		time.Sleep(all.timeToWait())
	} else if hasRoom := all.awaitUnverified(); hasRoom {
		return
	}
	c := all.takeOldest()
	if c == nil || !c.evict() {
		return
	}
	if oldest, tooMany := all.excessLingering(); tooMany {
		time.Sleep(minLinger - time.Since(oldest.at))
		oldest.conn.Close()
	}
}

// awaitUnverified waits until a connection qualifies, or one has closed by itself. An unverified request may be
// genuine, so it must not be ended without need.
func (all *connections) awaitUnverified() (hasRoom bool) {
	const (
		step = minIdle / 50
		// A connection's first request restarts its time, so one minIdle may not be enough.
		longest = 3 * minIdle
	)
	full := all.count()
	for began := time.Now(); time.Since(began) < longest; {
		wait := all.timeToWait()
		if wait <= 0 {
			return false
		}
		time.Sleep(min(wait, step))
		if all.count() < full {
			return true
		}
	}
	return false
}

func (all *connections) timeToWait() time.Duration {
	all.mu.Lock()
	defer all.mu.Unlock()
	c, since := all.oldestLocked()
	isOverloaded := time.Since(all.lastFull) < minIdle // a wait for each connection would only build a queue
	if c == nil || isOverloaded {
		return 0
	}
	return minIdle - time.Since(since)
}

// takeOldest frees the place of the oldest connection. It returns nil if none qualifies.
func (all *connections) takeOldest() *connection {
	all.mu.Lock()
	defer all.mu.Unlock()
	c, since := all.oldestLocked()
	if c == nil || time.Since(since) < minIdle {
		all.lastFull = time.Now()
		return nil
	}
	delete(all.counted, c)
	all.lingering = append(all.lingering, evicted{c, time.Now()})
	return c
}

// oldestLocked returns the connection that has been idle longest. If that cannot go yet, it returns the one that has
// been unverified longest, provided that this can go sooner.
func (all *connections) oldestLocked() (oldest *connection, oldestSince time.Time) {
	oldest, oldestSince = all.earliestLocked((*connection).idleSince)
	hasIdle := oldest != nil && time.Since(oldestSince) >= minIdle
	if hasIdle || !all.evictsUnverified {
		return oldest, oldestSince
	}
	unverified, since := all.earliestLocked((*connection).unverifiedSince)
	if oldest == nil || unverified != nil && since.Before(oldestSince) {
		return unverified, since
	}
	return oldest, oldestSince
}

func (all *connections) earliestLocked(sinceOf func(*connection) (time.Time, bool)) (first *connection, at time.Time) {
	for c := range all.counted {
		since, qualifies := sinceOf(c)
		if qualifies && (first == nil || since.Before(at)) {
			first, at = c, since
		}
	}
	return first, at
}

func (all *connections) excessLingering() (oldest evicted, tooMany bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if len(all.lingering) <= maxLingering {
		return evicted{}, false
	}
	return all.lingering[0], true
}
