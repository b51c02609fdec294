package drain

import (
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
)

// news carries what one worker learns to the others: to the dead letters, that the endpoint accepts
// records, and to the shards, that a record was parked by mistake. It is safe for concurrent use.
type news struct {
	letters *worker
	changed chan struct{} // capacity 1; signaled when more letters may be due

	mu       sync.Mutex
	shards   map[int]policy.Witness
	latest   policy.Witness // of any shard
	noise    float64        // of the shard that accepted last
	accepts  uint64         // requests from the log that were accepted
	mistakes uint64
	doubted  time.Time // when the endpoint last accepted what it had rejected, or what was parked
	stale    bool      // letters were stored or let go since the last round
	waiting  bool      // some letters are not final, so their worker wants to hear of accepted requests
}

func newNews() *news { return &news{changed: make(chan struct{}, 1), shards: map[int]policy.Witness{}} }

// accepted reports a request of w for records of shard that the endpoint accepted.
func (n *news) accepted(w *worker, shard int, o policy.Outcome, noise float64, doubt bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if seen := (policy.Witness{Start: o.Start, End: o.End}); !seen.Start.Before(n.shards[shard].Start) {
		n.shards[shard], n.latest = seen, seen
	}
	switch {
	case w != n.letters:
		n.accepts, n.noise = n.accepts+1, noise
	case doubt:
		n.mistakes++
	}
	if doubt {
		n.doubted = o.End
	}
	if n.waiting || doubt {
		signal(n.changed)
		n.letters.signal()
	}
}

// since returns the outcome that a worker has not heard of, if there is one. heard is its place.
func (n *news) since(heard *uint64, letters bool, now time.Time) (policy.Outcome, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	count, o := n.mistakes, policy.Outcome{Source: policy.Mistake, End: now}
	if letters {
		count, o.Source, o.Accepted, o.Noise = n.accepts, policy.Elsewhere, 1, n.noise
	}
	fresh := count != *heard
	*heard = count
	return o, fresh
}

// witness returns the latest accepted request for records of shard.
func (n *news) witness(shard int) policy.Witness {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.shards[shard]
}

// lettersChanged reports that letters were stored or let go.
func (n *news) lettersChanged() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stale, n.waiting = true, true
	signal(n.changed)
}
