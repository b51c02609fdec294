package condition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/base/stages"
)

func (s *scene) period(from, to time.Duration) (p stages.Period) {
	p.From = s.facts.Now.Add(-from)
	if to > 0 {
		p.To = s.facts.Now.Add(-to)
	}
	return p
}

func (s *scene) stall(kind stages.Kind, name string, from, to time.Duration) {
	stall := stages.Stall{ID: stages.ID{Kind: kind, Name: name}, Period: s.period(from, to)}
	s.facts.Stages.Stalls = append(s.facts.Stages.Stalls, stall)
}

func (s *scene) judged() (names, texts string) {
	Judge(&s.Status, s.facts)
	var all []string
	for _, c := range s.Conditions {
		all = append(all, c.Name)
	}
	return strings.Join(all, " "), fmt.Sprint(s.Answers, s.Warnings)
}

func TestTheEndpointIsBlamedOnlyForItsOwnTime(t *testing.T) {
	const age = 10 * time.Minute
	for name, c := range map[string]struct {
		change     func(*scene)
		want, says string
	}{
		"the disk hangs": {
			func(s *scene) {
				s.stall(stages.Disk, "sync", age, 0)
				s.stall(stages.Disk, "write", time.Minute, 0)
			},
			"disk_hangs", "no sync has returned",
		},
		"a file sink on that disk times out": {
			func(s *scene) {
				s.stall(stages.Disk, "write", age-3*time.Second, 0)
				s.known.FirstFailure = s.facts.Now.Add(time.Minute - age)
				s.sink.Shards[0].Drain.Hung = 1
			},
			"disk_hangs", "no write has returned",
		},
		"the disk has just returned": {func(s *scene) { s.stall(stages.Disk, "sync", age, time.Second) }, "", ""},
		"its backlog takes a while": {
			func(s *scene) { s.stall(stages.Disk, "sync", age, 30*time.Second) },
			"behind", "The disk hung from 02:50 to 02:59",
		},
		"the endpoint is silent afterward": {
			func(s *scene) { s.stall(stages.Disk, "sync", age, time.Minute) }, "delivery_failing", "has not answered",
		},
		"the drain is stuck": {func(s *scene) { s.stall(stages.Drain, "default", age, 0) }, "delivery_stalled", ""},
		"that of another sink is": {
			func(s *scene) { s.stall(stages.Drain, "other", age, 0) }, "delivery_stalled delivery_failing", "endpoint",
		},
		"after SIGCONT": {func(s *scene) { s.facts.Stages.Suspended = s.period(age, time.Second) }, "", ""},
		"a suspension within an outage": {
			func(s *scene) { s.facts.Stages.Suspended = s.period(time.Minute, time.Second) },
			"delivery_failing", "has not answered",
		},
		"a handler that always takes so long": {
			func(s *scene) {
				s.sink.Requests.InFlight = 1
				s.sink.Requests.RecentSeconds = age.Seconds()
			},
			"behind", "slow to answer",
		},
	} {
		s := newScene()
		s.wait(age)
		s.accepted(age)
		c.change(s)
		names, texts := s.judged()
		if names != c.want || !strings.Contains(texts, c.says) {
			t.Errorf("%s: got %q, want %q with %q: %s", name, names, c.want, c.says, texts)
		}
		if mayBlame := strings.Contains(c.want, "failing") || c.says == "slow to answer"; !mayBlame &&
			strings.Contains(texts, "endpoint") {
			t.Errorf("%s: %s", name, texts)
		}
	}
}

func TestAWaitNamesItsCauseAtEveryAge(t *testing.T) {
	for _, age := range []time.Duration{5 * time.Second, 30 * time.Second, 80 * time.Second, 5 * time.Minute} {
		s := newScene()
		s.wait(age)
		s.accepted(age) // the requests in flight succeeded after the refusal
		until := s.facts.Now.Add(10 * time.Minute)
		s.sink.Requests.WaitUntil = &until
		s.sink.Requests.WaitStatus = 429
		s.sink.Balance.ClearSeconds = 60
		_, texts := s.judged()
		if !strings.Contains(texts, "The endpoint asked weir to wait until 03:10 (429)") ||
			strings.Contains(texts, "has not answered") {
			t.Errorf("after %v: %s", age, texts)
		}
		if got := s.sink.Balance.ClearSeconds; got != 660 {
			t.Errorf("after %v, the forecast is %v s, want 660", age, got)
		}
	}
}

func TestAStalledDrainHasNoForecast(t *testing.T) {
	s := newScene()
	s.wait(time.Minute)
	s.sink.Balance.ClearSeconds = 28
	s.stall(stages.Drain, "default", time.Minute, 0)
	s.judged()
	if got := s.sink.Balance.ClearSeconds; got != 0 {
		t.Errorf("the forecast is %v s", got)
	}
}
