//go:build faults && linux

package combined

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

var (
	releaseBefore = flag.String("before", "", "TestReleasesExitTheSame compares this commit with -after")
	releaseAfter  = flag.String("after", "", "a later commit than -before; by default, this checkout")
	drawnConfigs  = flag.Int("drawn", 200, "how many drawn configurations TestReleasesExitTheSame compares")
)

// A build has the binaries of one commit.
type build struct{ weir, weida string }

// buildOf returns that of this checkout for "".
func buildOf(t *testing.T, commit string) build {
	if commit == "" {
		return build{weirtest.Binary(t), launchtest.Build(t, "cmd/weida")}
	}
	return build{launchtest.BuildRelease(t, commit, "cmd/weir"), launchtest.BuildRelease(t, commit, "cmd/weida")}
}

// An exit is the result of a command.
type exit struct {
	command string // followed by the situation
	status  int
	output  string
}

// Deployments and monitors act on exit statuses, so an upgrade changes one only with a step in the changelog.
func TestReleasesExitTheSame(t *testing.T) {
	if *releaseBefore == "" {
		t.Skip("make test-releases runs it")
	}
	for _, intended := range intendedExits {
		weirtest.WantUpgradeStep(t, intended.step)
	}
	before := buildOf(t, *releaseBefore)
	after := buildOf(t, *releaseAfter)
	unknown := keysAddedSince(t, before.weir, weirtest.Binary(t))
	all := slices.Concat(documentedConfigurations(t, *releaseBefore, before), drawnConfigurations(unknown))
	totals := &exitTotals{situations: map[string]int{}, intended: map[intendedExit]int{}}
	t.Cleanup(func() { totals.report(t, len(all)) })
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			leaveTheNetwork(t)
			old := exitsOf(t, before, c)
			if refusal, isRefused := refusalIn(old); isRefused && c.isComplete {
				t.Errorf("the last release refuses the configuration: %s", refusal.output)
			}
			totals.compare(t, old, exitsOf(t, after, c))
			if t.Failed() {
				t.Logf("the configuration:\n%s", c.text)
			}
		})
	}
}

// exitTotals counts what has been compared.
type exitTotals struct {
	mu             sync.Mutex
	configurations int
	situations     map[string]int // by the command and its earlier status
	intended       map[intendedExit]int
}

func (e *exitTotals) compare(t *testing.T, before, after []exit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.configurations++
	for _, old := range before {
		e.situations[fmt.Sprintf("%s: exit %d", old.command, old.status)]++
		i := slices.IndexFunc(after, func(other exit) bool { return other.command == old.command })
		if i < 0 {
			if !hasEndedAtADifference(before, after) {
				t.Errorf("%s: not reached after the upgrade", old.command)
			}
			continue
		}
		now := after[i]
		if now.status == old.status {
			continue
		}
		intended, isListed := intentionOf(old, now)
		if !isListed {
			t.Errorf("%s: exit %d became %d\nbefore: %.1500s\nafter: %.1500s",
				old.command, old.status, now.status, old.output, now.output)
		}
		e.intended[intended]++
	}
}

// hasEndedAtADifference reports whether the later trial has ended with a new failure, which compare judges too.
func hasEndedAtADifference(before, after []exit) bool {
	last := after[len(after)-1]
	return last.status != 0 && slices.ContainsFunc(before, func(old exit) bool {
		return old.command == last.command && old.status == 0
	})
}

// refusalIn returns the check whose failure has kept a trial from starting the daemon.
func refusalIn(trial []exit) (check exit, isRefused bool) {
	last := trial[len(trial)-1]
	return last, last.command == "config check "+beforeTheStart && last.status != 0
}

// intentionOf returns the entry that explains why two results of a command differ.
func intentionOf(old, now exit) (intendedExit, bool) {
	failure := now
	if now.status == 0 {
		failure = old
	}
	for _, intended := range intendedExits {
		isCommand := regexp.MustCompile(intended.command).MatchString(failure.command)
		if isCommand && regexp.MustCompile(intended.output).MatchString(failure.output) {
			return intended, true
		}
	}
	return intendedExit{}, false
}

// report also fails for an entry of intendedExits that explains nothing, because it could hide a later change.
func (e *exitTotals) report(t *testing.T, configurations int) {
	total := 0
	for _, situation := range slices.Sorted(maps.Keys(e.situations)) {
		t.Logf("%4d %s", e.situations[situation], situation)
		total += e.situations[situation]
	}
	t.Logf("compared %d exit statuses of %d configurations; intended: %v", total, e.configurations, e.intended)
	isWholeRun := e.configurations == configurations
	if !isWholeRun || *releaseBefore != launchtest.LastRelease || *releaseAfter != "" {
		return
	}
	for _, intended := range intendedExits {
		if e.intended[intended] == 0 {
			t.Errorf("no difference needs the entry %q", intended)
		}
	}
}
