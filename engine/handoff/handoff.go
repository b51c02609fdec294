package handoff

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/engine"
	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// Options describes a hand-off.
type Options struct {
	Bucket Bucket
	// Target describes the bucket for the status, and Host this weir for those who read a lease.
	Target, Host string
	// Interval is how long a record may wait without a copy.
	Interval time.Duration
	// Engine must be open, and not running yet.
	Engine  *engine.Engine
	Records *opening.Table
	Sinks   []Sink
	// Keys returns the present keys of the log. The first one encrypts. It must be safe for concurrent use.
	Keys func() [][]byte
	// Log is rate-limited. Unlimited is for the lines that must not be left out.
	Log, Unlimited *slog.Logger
}

// Sink is a sink that takes part in the hand-off.
type Sink struct {
	ID       SinkID
	Delivery *engine.Delivery
	// Sources has the sources that the sink takes and that may have records, without those of adopted records.
	Sources []record.Source
	// Adopted is the source under which the log stores the records that are adopted for the sink. No other sink may
	// take it, and its form must be opening.Forwarded.
	Adopted record.Source
}

// Handoff runs the hand-off of one data directory. It is safe for concurrent use.
type Handoff struct {
	*shared
	target string
	sinks  []sinkParts

	running sync.WaitGroup
	// stopping is closed when the goroutines are to end, and cancel then ends their requests.
	stopping          chan struct{}
	cancel            context.CancelFunc
	stopListing       context.CancelFunc
	stoppedIncomplete atomic.Bool
}

// shared is what the copiers and the adopters of all sinks use. Its fields are fixed, and safe for concurrent use.
type shared struct {
	client    *client
	codec     *codec
	directory *directory
	trouble   *trouble
	engine    *engine.Engine
	records   *opening.Table
	host      string
	interval  time.Duration

	log, unlimited *slog.Logger
}

type sinkParts struct {
	id      SinkID
	copier  *copier
	adopter *adopter
}

// New prepares the hand-off, and finds the backlogs that the data directory owns. It makes no request.
func New(o Options) *Handoff {
	s := &shared{
		client: &client{bucket: o.Bucket}, codec: &codec{keys: o.Keys},
		trouble: &trouble{log: o.Log, failing: map[any]failure{}},
		engine:  o.Engine, records: o.Records, host: o.Host, interval: o.Interval, log: o.Log, unlimited: o.Unlimited,
	}
	s.directory = newDirectory(s.client, s.trouble)
	h := &Handoff{shared: s, target: o.Target, stopping: make(chan struct{})}
	markers, err := listMarkers(o.Engine.FS())
	for _, sink := range o.Sinks {
		source := o.Engine.Track(tracking.Options{Source: sink.Adopted, FinishesGivenUp: true})
		a := newAdopter(s, sink, source)
		c := newCopier(s, sink, a.noteStuck)
		markers = c.continueMarked(markers)
		s.directory.listed = append(s.directory.listed, a.wake)
		h.sinks = append(h.sinks, sinkParts{id: sink.ID, copier: c, adopter: a})
	}
	for _, m := range markers {
		o.Unlimited.Warn("this directory's backlog in the bucket is for a sink that is gone, or that has lost a source; "+
			"delete its folder unless a sink of that name should get its records", "backlog", string(m.backlog))
	}
	if err = errors.Join(err, removeMarkers(o.Engine.FS(), markers)); err != nil {
		o.Log.Warn("cannot find this directory's backlog in the bucket; it may be delivered twice", "error", err)
	}
	return h
}

// Start begins to copy and to adopt. The caller must then call Stop, before it closes the engine.
func (h *Handoff) Start() {
	var ctx, listing context.Context
	ctx, h.cancel = context.WithCancel(context.Background())
	listing, h.stopListing = context.WithCancel(ctx)
	h.running.Go(func() { h.directory.run(listing) })
	for _, s := range h.sinks {
		h.running.Go(func() { s.copier.run(ctx, h.stopping) })
		h.running.Go(func() { s.adopter.run(ctx, h.stopping) })
	}
}

// EndAdoption takes no further records from the bucket, because this weir is about to stop.
func (h *Handoff) EndAdoption() {
	for _, s := range h.sinks {
		s.adopter.hasEnded.Store(true)
	}
}

// Refresh lists the bucket soon. The status is busy until that listing is done.
func (h *Handoff) Refresh() { h.directory.refresh() }

// Tidy removes all finished records from the objects that this weir looks after, and then lists the bucket.
func (h *Handoff) Tidy(ctx context.Context) error {
	var errs []error
	for _, s := range h.sinks {
		errs = append(errs, h.ask(ctx, s.copier.tidyRequests), h.ask(ctx, s.adopter.tidyRequests))
	}
	if err := errors.Join(errs...); err != nil {
		return errors.New(oneLine(err))
	}
	return h.directory.list(ctx)
}

// tidyRequest receives the result of a request to tidy up. It has room for that.
type tidyRequest chan error

func (h *Handoff) ask(ctx context.Context, part chan<- tidyRequest) error {
	result := make(tidyRequest, 1)
	select {
	case part <- result:
	case <-h.stopping:
		return errors.New("weir is stopping")
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Result is what a stop has achieved for one sink.
type Result struct {
	// HandedOff counts the undelivered records of this data directory that are in the bucket, without adopted ones.
	HandedOff int64
	// IsComplete is true if no other record waits for the sink.
	IsComplete bool
}

// Stop copies all records that are left, removes the finished ones from the bucket, and gives up the leases. The drains
// should have stopped. It returns a result for each of Options.Sinks, at the latest when ctx is done.
func (h *Handoff) Stop(ctx context.Context) []Result {
	h.EndAdoption()
	close(h.stopping)
	h.stopListing()
	defer time.AfterFunc(lastRequestsTime, h.cancel).Stop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.running.Wait()
		h.cancel()
		var finishing sync.WaitGroup
		for _, s := range h.sinks {
			finishing.Go(func() { s.copier.finish(ctx) })
			finishing.Go(func() { s.adopter.finish(ctx) })
		}
		finishing.Wait()
	}()
	select {
	case <-done:
	case <-ctx.Done(): // A read of the disk may hang.
		h.cancel()
	}
	results := make([]Result, len(h.sinks))
	for i, s := range h.sinks {
		results[i] = h.reportStop(s)
	}
	return results
}

// reportStop logs an error if records are left that have no copy.
func (h *Handoff) reportStop(s sinkParts) Result {
	adopted := s.adopter.figures().unfinished
	own := s.copier.figures()
	result := Result{HandedOff: own.copied, IsComplete: own.isComplete}
	if own.isComplete {
		return result
	}
	h.stoppedIncomplete.Store(true)
	reason := "there was too little time: raise shutdown_timeout"
	if own.stopErr != nil {
		reason = oneLine(own.stopErr)
	}
	h.unlimited.Error("the hand-off is incomplete; keep the data directory, because some records are only there",
		"sink", s.id.Name, "records_not_copied", s.copier.countUncopied(own, adopted), "error", reason)
	return result
}

// oneLine returns a short, printable form of an error, parts of which a server may have chosen.
func oneLine(err error) string { return sinks.CleanReason(err.Error()) }
