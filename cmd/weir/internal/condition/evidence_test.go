package condition

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/stages"
)

// await makes records wait, while requests at the limit of concurrency have not returned for the same time.
func (s *scene) await(d time.Duration) {
	s.wait(d)
	s.accepted(d)
	s.sink.Requests = admin.Requests{InFlight: 4, Limit: 4, Maximum: 64, AtLimit: true, RecentSeconds: 0.01}
	s.known.AwaitedSince = s.facts.Now.Add(-d)
	s.known.RequestSettings = RequestSettings{
		Timeout: 30 * time.Second, TimeoutSetting: "sink.http.timeout", FloorSetting: "drain.min_concurrency",
	}
	s.known.SecondsPerRecord = 100
}

func (s *scene) upload(ago time.Duration) {
	s.known.LastUpload = s.facts.Now.Add(-ago)
	s.sink.Requests.UploadBytesPerSecond = 32 << 10
}

func (s *scene) timeOut() {
	s.await(2 * time.Minute)
	s.sink.Requests.LastTimeout = new(s.facts.Now.Add(-time.Second))
	s.known.AwaitedSince = *s.sink.Requests.LastTimeout
}

func TestColorsAndAdviceFollowTheEvidence(t *testing.T) {
	limit := func(s *scene) { s.known.RateLimits = []string{"drain.rate_limit"} }
	for name, c := range map[string]struct {
		change func(*scene)
		level  string
		says   string
		tunes  bool
	}{
		"a slow link": {change: func(s *scene) {
			s.await(5 * time.Minute)
			s.upload(time.Second)
		}, level: admin.Warn, says: "at 32 KiB/s"},
		"a slow link after an outage": {change: func(s *scene) {
			s.await(time.Hour)
			s.fail("delivering", time.Hour, 2)
			s.upload(time.Second)
		}, level: admin.Warn, says: "at 32 KiB/s"},
		"the bytes have stopped for a minute": {change: func(s *scene) {
			s.await(5 * time.Minute)
			s.upload(time.Minute)
		}, level: admin.Bad, says: "No request has returned"},
		"a lock, after 30 s": {
			change: func(s *scene) { s.await(30 * time.Second) }, level: admin.Warn, says: "No request has returned",
		},
		"a lock, after timeouts": {change: func(s *scene) {
			s.timeOut()
			s.fail("retrying", 2*time.Minute, 2)
			s.known.HasFloor = true
		}, level: admin.Bad, says: "No request has returned"},
		"some requests time out, and others return": {change: func(s *scene) {
			s.timeOut()
			s.accepted(time.Second)
		}, level: admin.Warn, says: "raise sink.http.timeout", tunes: true},
		"requests return, but too few": {change: func(s *scene) {
			s.await(time.Second)
			s.wait(time.Minute)
		}, level: admin.Warn, says: "raise drain.min_concurrency to", tunes: true},
		"a handler of 50 s": {change: func(s *scene) {
			s.await(50 * time.Second)
			s.sink.Requests.RecentSeconds = 50
		}, level: admin.Warn, says: "slow to answer", tunes: true},
		"a hung endpoint under a rate limit": {change: func(s *scene) {
			s.await(time.Minute)
			limit(s)
		}, level: admin.Bad, says: "No request has returned"},
		"a request after a long pause of a rate limit": {change: func(s *scene) {
			s.await(time.Hour)
			s.known.AwaitedSince = s.facts.Now
			limit(s)
		}, level: admin.Warn, says: "limited by drain.rate_limit", tunes: true},
		"a frozen process under a rate limit": {change: func(s *scene) {
			s.await(time.Hour)
			s.known.AwaitedSince = s.facts.Now.Add(-5 * time.Minute)
			s.facts.Stages.Suspended = s.period(5*time.Minute, time.Second)
			limit(s)
		}, level: admin.Warn, says: "limited by drain.rate_limit", tunes: true},
		"a slow endpoint far below its rate limit": {change: func(s *scene) {
			s.wait(time.Minute)
			s.known.RateIsSlack = true
			limit(s)
		}, level: admin.Warn, says: "slow to answer"},
		"an erasure delays nothing": {
			change: func(s *scene) { s.stall(stages.Erasure, "", time.Hour, 0) }, level: admin.Good, says: "An erasure",
		},
		"an erasure delays records": {change: func(s *scene) {
			s.wait(30 * time.Second)
			s.stall(stages.Erasure, "", 30*time.Second, 0)
		}, level: admin.Warn, says: "behind. An erasure"},
		"an erasure does not hide an outage": {change: func(s *scene) {
			s.fail("retrying", time.Hour, 2)
			s.stall(stages.Erasure, "", time.Hour, 0)
		}, level: admin.Bad, says: "HTTP 401"},
		"a reload takes its time": {
			change: func(s *scene) { s.stall(stages.Reload, "", 50*time.Second, 0) }, level: admin.Good, says: "A reload",
		},
		"a reload hangs": {
			change: func(s *scene) { s.stall(stages.Reload, "", time.Minute, 0) }, level: admin.Warn, says: "A reload",
		},
		"a reload stops delivery": {change: func(s *scene) {
			s.wait(time.Minute)
			s.accepted(time.Minute)
			s.stall(stages.Reload, "", time.Minute, 0)
		}, level: admin.Bad, says: "ago). A reload"},
	} {
		s := newScene()
		c.change(s)
		_, texts := s.judged()
		tunes := strings.Contains(texts, "raise") || strings.Contains(texts, "lower")
		if s.Level != c.level || !strings.Contains(texts, c.says) || tunes != c.tunes {
			t.Errorf("%s: got %s with %s", name, s.Level, texts)
		}
	}
}
