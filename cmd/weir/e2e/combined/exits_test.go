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

// intendedSuccesses lists what fails in previousRelease, and succeeds now. Empty the list when you change that release.
// There is no list for the opposite, which would stop a user's script.
var intendedSuccesses = []struct {
	corrects        string
	command, output string // patterns for the failure
}{}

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

// Deployments and monitors act on exit statuses, so an upgrade must not change them.
func TestReleasesExitTheSame(t *testing.T) {
	if *releaseBefore == "" {
		t.Skip("make test-releases runs it")
	}
	before := buildOf(t, *releaseBefore)
	after := buildOf(t, *releaseAfter)
	unknown := keysAddedSince(t, before.weir, weirtest.Binary(t))
	all := slices.Concat(documentedConfigurations(t, *releaseBefore, before), drawnConfigurations(unknown))
	totals := &exitTotals{situations: map[string]int{}, intended: map[string]int{}}
	t.Cleanup(func() { totals.report(t, len(all)) })
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			leaveTheNetwork(t)
			totals.compare(t, exitsOf(t, before, c), exitsOf(t, after, c))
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
	intended       map[string]int // by what they correct
}

func (e *exitTotals) compare(t *testing.T, before, after []exit) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.configurations++
	for _, old := range before {
		e.situations[fmt.Sprintf("%s: exit %d", old.command, old.status)]++
		i := slices.IndexFunc(after, func(other exit) bool { return other.command == old.command })
		if i < 0 {
			t.Errorf("%s: not reached after the upgrade", old.command)
			continue
		}
		now := after[i]
		corrects := correctionOf(old)
		switch {
		case now.status == old.status:
		case now.status == 0 && corrects != "":
			e.intended[corrects]++
		default:
			t.Errorf("%s: exit %d became %d\nbefore: %.1500s\nafter: %.1500s",
				old.command, old.status, now.status, old.output, now.output)
		}
	}
}

// correctionOf returns why a failure should become a success, or "".
func correctionOf(failure exit) string {
	for _, s := range intendedSuccesses {
		isCommand := regexp.MustCompile(s.command).MatchString(failure.command)
		if isCommand && regexp.MustCompile(s.output).MatchString(failure.output) {
			return s.corrects
		}
	}
	return ""
}

// report also fails for an entry of intendedSuccesses that explains nothing, because it could hide a later change.
func (e *exitTotals) report(t *testing.T, configurations int) {
	total := 0
	for _, situation := range slices.Sorted(maps.Keys(e.situations)) {
		t.Logf("%4d %s", e.situations[situation], situation)
		total += e.situations[situation]
	}
	t.Logf("compared %d exit statuses of %d configurations; intended: %v", total, e.configurations, e.intended)
	isWholeRun := e.configurations == configurations
	if !isWholeRun || *releaseBefore != previousRelease || *releaseAfter != "" {
		return
	}
	for _, s := range intendedSuccesses {
		if e.intended[s.corrects] == 0 {
			t.Errorf("no difference shows that this is corrected: %s", s.corrects)
		}
	}
}
