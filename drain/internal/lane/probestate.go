package lane

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/wab"
)

// ProbePhase is how far a lane's next probe has come.
//
//	from            to                   by
//	NoProbe         ProbeDue             Failed, Watch
//	ProbeDue        ProbeUnderWay        ChooseProbe, for reading it
//	ProbeUnderWay   ProbeLoaded          ProbeRead
//	ProbeLoaded     ProbeUnderWay        CallStarted
//	ProbeUnderWay   ProbeDue, NoProbe    ProbeEnded, or ProbeRead without a record
//	due or loaded   NoProbe              Accepted, CancelProbe, SetAside, Watch, or ChooseProbe without a record
type ProbePhase uint8

// The phases of a probe.
const (
	NoProbe ProbePhase = iota
	ProbeDue
	ProbeLoaded
	ProbeUnderWay
)

// probe is the record that a blame.Prober has asked for.
type probe struct {
	blame.Prober
	underWay   bool
	loaded     source.List
	newest     wab.Position // the end of the log when its newest record was last tried
	nextNewest wab.Position // what newest becomes once loaded is sent
	failedHead wab.Position // the last probe that failed while it was the oldest record of the lane

	// While its call is in flight:
	permit   *pace.Permit
	position wab.Position
}

func (p *probe) phase() ProbePhase {
	switch {
	case p.underWay:
		return ProbeUnderWay
	case !p.Due():
		return NoProbe
	case p.loaded.Len() == 0:
		return ProbeDue
	}
	return ProbeLoaded
}

func (p *probe) sent(permit *pace.Permit) {
	p.permit = permit
	p.position = p.loaded.Start()
	p.loaded = source.List{}
	p.newest = p.nextNewest
	p.underWay = true
}

// blocks reports whether other calls wait for the probe, and until when if that is known.
func (p *probe) blocks(now time.Time) (until time.Time, blocks bool) {
	if p.permit == nil {
		return time.Time{}, p.phase() != NoProbe
	}
	until = p.permit.AwaitedUntil()
	return until, until.IsZero() || until.After(now)
}

func (p *probe) cancel() {
	p.Cancel()
	p.loaded = source.List{}
}

// reset follows an accepted request.
func (p *probe) reset() {
	p.Accepted()
	p.loaded = source.List{}
	p.newest = wab.Position{}
	p.nextNewest = wab.Position{}
}

// watch is a lane's search for a new record. Its zero value does not look.
type watch struct {
	interval time.Duration
	lookAt   time.Time
	seen     wab.Position // the end of the log at the last look
	phase    watchPhase
}

type watchPhase uint8

const (
	watching    watchPhase = iota
	retryOldest            // a look has found a new record
	probeNewest            // the oldest records have failed since
)

func (w *watch) lookEvery(interval time.Duration, now time.Time) {
	w.interval = interval
	w.lookAt = now.Add(interval)
}
