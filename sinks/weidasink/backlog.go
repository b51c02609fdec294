package weidasink

import (
	"time"

	"github.com/weir-agent/weir/internal/messaging/steer"
)

// standbyReportEvery limits the reports to a receiver that has not got the latest batch.
const standbyReportEvery = 10 * time.Second

// backlogReport is the last figure that a receiver was sent.
type backlogReport struct {
	figure     uint64
	sentAt     time.Time
	isInFlight bool // in an empty batch
}

// reportBacklog implements sinks.Abilities.Backlog. Each batch carries the figure. If none has carried the last
// one, as at the end of a backlog or during a pause, an empty batch does. It is not sent while a confirm is due,
// because the hub is busy then.
func (s *Sink) reportBacklog(records uint64) {
	previous := s.backlog.Swap(records + 1)
	s.maintain()
	if s.requester.PeerCount() == 0 {
		s.connectInBackground()
	}
	for _, link := range s.receivers.dueReports(previous, time.Now()) {
		s.spawn(func() {
			s.sendEmpty(link, 0) // no record depends on the answer
			s.receivers.reported(link)
		})
	}
}

// dueReports returns the links over which to report the backlog. Each must be passed to reported.
func (all *receivers) dueReports(figure uint64, now time.Time) (due []steer.Link) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.observeLocked(now)
	for _, r := range all.listed {
		isIdle := r.isUsable() && r.inFlight == 0 && !r.report.isInFlight
		mayBeTold := all.latest == nil || all.latest == r || now.Sub(r.report.sentAt) >= standbyReportEvery
		if isIdle && mayBeTold && r.report.figure != figure {
			r.report.isInFlight = true
			due = append(due, r.link)
		}
	}
	return due
}

func (all *receivers) reported(link steer.Link) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.byURL[link.URL].report.isInFlight = false
}

// told notes the figure in a request over link.
func (all *receivers) told(link steer.Link, figure uint64, now time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	report := &all.byURL[link.URL].report
	report.figure = figure
	report.sentAt = now
}
