package weidasink

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida/steer"
)

// standbyReportEvery limits the reports to a receiver that has not got the latest batch.
const standbyReportEvery = 10 * time.Second

// lastReportTimeout limits how long Close waits for the receivers to take the last report.
const lastReportTimeout = time.Second

// backlogReport is the last figure that a receiver was sent.
type backlogReport struct {
	figure uint64
	sentAt time.Time
	// inFlight is closed when the empty batch that carries a report has ended. It is nil if there is none.
	inFlight chan struct{}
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

// reportLastBacklog tells every linked receiver the final figure, so that a hub knows whether this edge has left
// records behind. It first waits for the reports in flight, because an older figure must not arrive later. The sink
// must be marked as closed, so that no further report begins.
func (s *Sink) reportLastBacklog() {
	if s.backlog.Load() == 0 { // the owner of the sink reports no backlog
		return
	}
	ctx, cancel := context.WithTimeout(s.open, lastReportTimeout)
	defer cancel()
	var reports sync.WaitGroup
	for link, earlier := range s.receivers.lastReports() {
		reports.Go(func() {
			select {
			case <-earlier:
				s.exchangeEmpty(ctx, question{link: link, isLast: true})
			case <-ctx.Done():
			}
		})
	}
	reports.Wait()
}

// lastReports returns the usable links, each with a channel that is closed once it has no report in flight.
func (all *receivers) lastReports() map[steer.Link]<-chan struct{} {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.observeLocked(time.Now())
	idle := make(chan struct{})
	close(idle)
	links := map[steer.Link]<-chan struct{}{}
	for _, r := range all.listed {
		if r.isUsable() {
			links[r.link] = cmp.Or(r.report.inFlight, idle)
		}
	}
	return links
}

// dueReports returns the links over which to report the backlog. Each must be passed to reported.
func (all *receivers) dueReports(figure uint64, now time.Time) (due []steer.Link) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.observeLocked(now)
	for _, r := range all.listed {
		isIdle := r.isUsable() && r.inFlight == 0 && r.report.inFlight == nil
		mayBeTold := all.latest == nil || all.latest == r || now.Sub(r.report.sentAt) >= standbyReportEvery
		if isIdle && mayBeTold && r.report.figure != figure {
			r.report.inFlight = make(chan struct{})
			due = append(due, r.link)
		}
	}
	return due
}

func (all *receivers) reported(link steer.Link) {
	all.mu.Lock()
	defer all.mu.Unlock()
	report := &all.byURL[link.URL].report
	close(report.inFlight)
	report.inFlight = nil
}

// told notes the figure in a request over link.
func (all *receivers) told(link steer.Link, figure uint64, now time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	report := &all.byURL[link.URL].report
	report.figure = figure
	report.sentAt = now
}
