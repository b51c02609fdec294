package runner

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Options configures a Runner. No field has a default.
type Options struct {
	Concurrency int
	Timeout     time.Duration
	Log         *slog.Logger
	// MayPassSuspects lets later records pass one during whose calls the process keeps ending, although Concurrency is 1.
	MayPassSuspects bool
	// ShowsDeadline makes Timeout the deadline of a call's context. Otherwise the context is canceled at that time.
	ShowsDeadline bool
}

// Runner takes a drain's batches in place of the function. It is safe for concurrent use.
type Runner struct {
	function sinks.Func
	options  Options
	slots    *slots
	pause    pause // of this run; fixed by Open

	ctx      context.Context // the parent of each call's
	cancel   context.CancelFunc
	stopping chan struct{} // closed once no call may start
	idle     chan struct{} // closed once no call runs after that
	stopped  chan struct{} // closed once no attempt may wait

	mu        sync.Mutex
	journal   *journal           // guarded by mu
	jobs      map[record.ID]*job // guarded by mu
	running   int                // calls; guarded by mu
	abandoned int                // those of them without a slot; guarded by mu

	successes   []record.ID              // those in the journal, oldest first; guarded by mu
	recalled    map[sequence][]record.ID // those from earlier runs; guarded by mu
	lastSuccess time.Time                // the start of the last call that has succeeded; guarded by mu

	noting noting // guarded by mu
	// interrupted has the records whose calls were running at the last death, until they return. It is guarded by mu.
	interrupted     map[record.ID]bool
	hasExpectedExit bool // guarded by mu
}

// New returns a runner that is not yet open.
func New(function sinks.Func, o Options) *Runner {
	r := &Runner{
		function: function, options: o, slots: &slots{free: o.Concurrency},
		stopping: make(chan struct{}), idle: make(chan struct{}), stopped: make(chan struct{}),
		jobs: map[record.ID]*job{}, recalled: map[sequence][]record.ID{}, interrupted: map[record.ID]bool{},
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Open reads the journal from a locked directory, before the drain runs. isEmpty says that no record waits, so that
// all notes are obsolete. The caller must call Stop, and Close once the drain has ended.
func (r *Runner) Open(data vfs.FS, isEmpty bool) {
	r.journal = openJournal(data, r.options.Log)
	end := endingOf(r.journal)
	for id, n := range r.journal.notes {
		switch {
		case isEmpty:
			r.journal.remove(id)
		case n.state == succeeded:
			r.recallSuccess(id, n.sequence)
		}
	}
	r.judgeSuspects(end)

	hasSuspects := len(r.journal.notes) > len(r.successes)
	r.noting.isWary = end != closed || hasSuspects || len(r.recalled) > 0
}

// Abilities implements sinks.Able.
func (r *Runner) Abilities() sinks.Abilities {
	able := r.function.Abilities()
	able.MaxRequests = r.options.Concurrency
	able.RequestsPerBatch = r.options.Concurrency
	able.Timeout = r.options.Timeout
	return able
}

// LongestAttempt returns a time within which Deliver always returns.
func (r *Runner) LongestAttempt() time.Duration {
	longest := r.hungAfter() + time.Minute
	if r.options.Concurrency == 1 && !r.options.MayPassSuspects {
		longest += longestDelay // of a pause
	}
	return longest
}

// Stop lets no more calls start, and waits for those that run. If ctx ends first, it cancels them, waits for up to
// grace more, and returns how many it has canceled. Then all attempts return. It may be called only once.
func (r *Runner) Stop(ctx context.Context, grace time.Duration) (canceled int) {
	defer close(r.stopped)
	r.mu.Lock()
	close(r.stopping)
	r.noteIdleLocked()
	r.mu.Unlock()
	select {
	case <-r.idle:
	case <-ctx.Done():
	}

	r.mu.Lock()
	canceled = r.running
	r.mu.Unlock()
	r.cancel()
	select {
	case <-r.idle:
	case <-time.After(grace):
	}
	return canceled
}

func (r *Runner) noteIdleLocked() {
	if r.running == 0 && isClosed(r.stopping) {
		close(r.idle)
	}
}

// Close closes the journal. A call that still runs counts as no death, and its result is ignored. isEmpty is as for
// Open.
func (r *Runner) Close(isEmpty bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, n := range r.journal.notes {
		isCollected := n.state == succeeded && (r.jobs[id] == nil || r.jobs[id].collected)
		switch {
		case isEmpty, isCollected:
			r.journal.remove(id)
		case n.state == succeeded && !slices.Contains(r.recalled[n.sequence], id):
			// The cursor now has the earlier successes of its sequence, so none of them will be repeated.
			r.journal.put(id, note{state: succeeded})
		case n.state == running:
			r.excuseLocked(id, n)
		}
	}
	r.journal.close()
	if r.running > 0 {
		r.options.Log.Warn("closed while the function is still running; its records are retried at the next start",
			"calls", r.running)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
