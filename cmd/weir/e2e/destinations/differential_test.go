//go:build servers

package destinations

import (
	"flag"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

var (
	releaseBefore = flag.String("before", "", "TestReleasesDeliverTheSame compares this commit with -after")
	releaseAfter  = flag.String("after", "", "a later commit than -before; by default, this checkout")
)

// TestReleasesDeliverTheSame gives two builds the same configurations and input. It compares what the destinations
// receive, the dead letters and the exit codes. Only intendedDifferences may differ.
func TestReleasesDeliverTheSame(t *testing.T) {
	if *releaseBefore == "" {
		t.Skip("make test-releases runs it")
	}
	for _, d := range intendedDifferences {
		weirtest.WantUpgradeStep(t, d.step)
	}
	c := &comparison{before: launchtest.BuildRelease(t, *releaseBefore, "cmd/weir"), after: weirtest.Binary(t)}
	if *releaseAfter != "" {
		c.after = launchtest.BuildRelease(t, *releaseAfter, "cmd/weir")
	}
	t.Cleanup(func() { c.wantAllIntentionsSeen(t) })
	documented := documentedConfigurations(t, *releaseBefore)

	t.Run("commands", func(t *testing.T) {
		t.Parallel()
		c.compare(t, commandFacts(t, c.before), commandFacts(t, c.after))
	})
	for _, sink := range pairSinks {
		t.Run("table/"+sink.title, func(t *testing.T) {
			t.Parallel()
			r := newReleaseRig(t, sink, pairSources)
			before := r.run("before", c.before)
			after := r.run("after", c.after)
			c.compare(t, before.withoutIDs(), after.withoutIDs())
		})
	}
	for _, d := range documentedPairs(t, documented) {
		t.Run("documented/"+d.sink.title, func(t *testing.T) {
			t.Parallel()
			r := newReleaseRig(t, d.sink, d.sources)
			before := r.run("before", c.before)
			upgraded := r.deliverSavedBacklog(c.after)
			after := r.run("after", c.after)
			c.compare(t, before, upgraded) // the same stored records, so even the ids must be equal
			c.compare(t, before.withoutIDs(), after.withoutIDs())
		})
	}
}

// facts are what a user can observe of a run, such as a row or an exit code, in no particular order.
type facts []string

var (
	recordID    = regexp.MustCompile(`[0-9a-f]{64}`)
	segmentRun  = regexp.MustCompile(`seg_\d{8}-[0-9a-f]{16}`)
	writtenTime = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?`)
	epochTime   = regexp.MustCompile(`\b\d{10}(\d{3}|\d{6}|\d{9}|\.\d+)?\b`)
)

// withoutIDs masks what differs each time that a record is stored: its id, its segment and the time.
func (f facts) withoutIDs() (masked facts) {
	for _, fact := range f {
		fact = recordID.ReplaceAllString(fact, "ID")
		fact = segmentRun.ReplaceAllString(fact, "SEGMENT")
		fact = writtenTime.ReplaceAllStringFunc(fact, func(text string) string {
			at, _ := time.Parse(time.DateTime, strings.Replace(text, "T", " ", 1))
			return maskIfNow(text, at)
		})
		fact = epochTime.ReplaceAllStringFunc(fact, func(text string) string {
			seconds, _ := strconv.ParseInt(text[:10], 10, 64)
			return maskIfNow(text, time.Unix(seconds, 0))
		})
		masked = append(masked, fact)
	}
	return masked
}

// maskIfNow keeps the times of the input, which all lie before pairTo.
func maskIfNow(text string, at time.Time) string {
	if at.After(pairTo) && at.Before(time.Now().Add(time.Minute)) {
		return "NOW"
	}
	return text
}

// comparison is a pair of binaries.
type comparison struct {
	before, after string
	seen          sync.Map // the intended differences that have explained something, by their steps
}

// compare fails the test for each fact that only one side has, unless that is intended.
func (c *comparison) compare(t *testing.T, before, after facts) {
	t.Helper()
	surplus := map[string]int{} // how much more often the later build has a fact
	for _, fact := range before {
		surplus[fact]--
	}
	for _, fact := range after {
		surplus[fact]++
	}
	unexplained := map[string]int{}
	for fact, n := range surplus {
		if n != 0 {
			line := c.withoutIntended(t.Name(), fmt.Sprintf("%+d %s", n, fact))
			_, rest, _ := strings.Cut(line, " ")
			unexplained[rest] += n
		}
	}
	var report strings.Builder
	for _, fact := range slices.Sorted(maps.Keys(unexplained)) {
		if n := unexplained[fact]; n != 0 && fact != "" {
			fmt.Fprintf(&report, "%+d %.1500s\n", n, strings.ToValidUTF8(fact, "?"))
		}
	}
	t.Logf("compared %d facts with %d", len(before), len(after))
	if report.Len() > 0 {
		t.Errorf("- is only before the upgrade, and + only after it:\n%s", &report)
	}
}

func (c *comparison) withoutIntended(test, fact string) string {
	if *releaseBefore != launchtest.LastRelease {
		return fact
	}
	for _, d := range intendedDifferences {
		text := regexp.MustCompile(d.text)
		if regexp.MustCompile(d.in).MatchString(test) && text.MatchString(fact) {
			c.seen.Store(d.step, true)
			fact = text.ReplaceAllString(fact, d.readAs)
		}
	}
	return fact
}

// wantAllIntentionsSeen keeps the list honest: an entry that explains nothing could hide a later regression.
func (c *comparison) wantAllIntentionsSeen(t *testing.T) {
	onlySomeRows := strings.Contains(flag.Lookup("test.run").Value.String(), "/")
	if onlySomeRows || *releaseBefore != launchtest.LastRelease || *releaseAfter != "" {
		return
	}
	for _, d := range intendedDifferences {
		if _, seen := c.seen.Load(d.step); !seen {
			t.Errorf("no difference needs the entry for the step %q", d.step)
		}
	}
}
