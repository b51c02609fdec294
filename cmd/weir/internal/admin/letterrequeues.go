package admin

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// Requeue says what has become of the letters that an operator has requeued at one sink.
type Requeue struct {
	At   time.Time `json:"at"`
	Sink string    `json:"sink"`
	// Records is the sum of the other counts.
	Records   int `json:"records"`
	Pending   int `json:"pending"` // not yet tried again
	Parked    int `json:"parked"`  // they have failed again, or wait for one that has
	Dead      int `json:"dead"`
	Delivered int `json:"delivered"`
	// Gone counts the letters that were delivered or given up. If a sink has given up any record since the requeue,
	// the two cannot be told apart.
	Gone int `json:"gone"`
}

const (
	keptRequeues = 5
	// maxFollowedLetters bounds the memory of one requeue at 4 MiB. A larger one is not followed.
	maxFollowedLetters = 1 << 17
	requeueKeptFor     = 24 * time.Hour
)

// requeueLog follows the latest requeues. It is safe for concurrent use.
type requeueLog struct {
	// undelivered returns a number that changes whenever a record leaves a sink without having been delivered.
	undelivered func(sink string) uint64

	mu  sync.Mutex
	all []*followedRequeue // the oldest first
}

type followedRequeue struct {
	Requeue
	store       *deadletter.Store
	letters     []record.ID // those that were in the store at the last look; nil once none waits
	undelivered uint64      // at the last look
}

// add begins to follow letters that have been requeued. undelivered is the number from before that.
func (r *requeueLog) add(s LetterStore, chunks [][]record.ID, undelivered uint64) {
	n := 0
	for _, ids := range chunks {
		n += len(ids)
	}
	if n == 0 || n > maxFollowedLetters {
		return
	}
	f := &followedRequeue{
		Requeue: Requeue{At: time.Now(), Sink: s.Sink, Records: n}, store: s.Store, undelivered: undelivered,
	}
	f.letters = slices.Concat(chunks...)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all[max(0, len(r.all)+1-keptRequeues):], f)
}

// report returns the requeues, the newest first.
func (r *requeueLog) report() (all []Requeue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = slices.DeleteFunc(r.all, func(f *followedRequeue) bool { return time.Since(f.At) > requeueKeptFor })
	for _, f := range slices.Backward(r.all) {
		if f.letters != nil {
			f.look(r.undelivered)
		}
		all = append(all, f.Requeue)
	}
	return all
}

func (f *followedRequeue) look(undelivered func(sink string) uint64) {
	f.Pending = 0
	f.Parked = 0
	f.Dead = 0
	before := len(f.letters)
	f.letters = slices.DeleteFunc(f.letters, func(letter record.ID) bool {
		kind, exists := f.store.KindOf(letter)
		switch {
		case !exists:
		case kind == deadletter.Requeued:
			f.Pending++
		case kind == deadletter.Dead:
			f.Dead++
		default:
			f.Parked++
		}
		return !exists
	})
	now := undelivered(f.Sink)
	if now == f.undelivered {
		f.Delivered += before - len(f.letters)
	} else {
		f.Gone += before - len(f.letters)
	}
	f.undelivered = now
	if f.Pending+f.Parked == 0 {
		f.letters = nil
	}
}

// undelivered implements requeueLog.undelivered.
func (o Options) undelivered(sink string) uint64 {
	for _, s := range o.Status(true).Sinks {
		if s.Name == sink {
			return uint64(s.Balance.GivenUp + s.Balance.Withdrawn + s.Balance.Unknown)
		}
	}
	return 0
}
