//go:build faults && linux

package combined

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

var (
	histories = flag.Int("histories", 0, "how many histories to run; default 40, or 10 with -short")
	firstSeed = flag.Uint64("seed", 1, "the seed of the first history")
	patience  = flag.Duration("patience", launch.Timeout, "how long weir may make no progress")
	diaries   = flag.Bool("diaries", false, "print what happened in each history, also if it passed")
)

func binary(t *testing.T) string {
	t.Helper()
	testtier.Full(t)
	launchtest.Missing(t, disktest.Available())
	return weirtest.Binary(t)
}

// check runs a plan, and fails the test with all that is needed to repeat and shrink it.
func check(t *testing.T, p plan, weir, shrinkArgs string) outcome {
	t.Helper()
	result, err := runPlan(p, weir)
	if err != nil {
		t.Fatal(err)
	}
	if result.violation != nil {
		t.Errorf("%v\n\nthe plan:\n%v\nwhat happened:\n%s\nto shrink it: make combined-shrink %s",
			result.violation, p, result.report, shrinkArgs)
	} else if *diaries {
		t.Log("\n" + result.report)
	}
	return result
}

// Whatever is combined, the guarantees hold.
func TestFeaturesTogether(t *testing.T) {
	t.Parallel()
	weir := binary(t)
	count := *histories
	if count == 0 {
		count = testtier.Size(10, 40)
	}
	var mu sync.Mutex
	total := pairSet{}
	use := newRuleUse()
	t.Cleanup(func() {
		never := total.never()
		t.Logf("in how many of %d histories two features were active together:\n%s", count, total.table())
		t.Logf("%d pairs were, and %d that can be combined never were: %.60q", len(total), len(never), never)
		t.Logf("for how many steps and sinks each rule was on, of those for which it was due:\n%s", use.table())
		for _, r := range use.rare() {
			t.Errorf("the rule %q was rarely on; let it resume sooner", r)
		}
	})
	for seed := *firstSeed; seed < *firstSeed+uint64(count); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			result := check(t, draw(seed), weir, fmt.Sprint("SEED=", seed))
			mu.Lock()
			defer mu.Unlock()
			use.add(result.evaluated)
			for p := range result.pairs {
				total[p]++
			}
		})
	}
}

// Each plan in testdata tells the story of a fault that was found, in a form that no change of the draw affects.
func TestFixedPlans(t *testing.T) {
	t.Parallel()
	weir := binary(t)
	files, err := filepath.Glob("testdata/*.plan")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no plans: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".plan"), func(t *testing.T) {
			t.Parallel()
			check(t, readPlan(t, file), weir, "PLAN=cmd/weir/e2e/combined/"+file)
		})
	}
}

func readPlan(t *testing.T, file string) plan {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p, err := parsePlan(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return p
}
