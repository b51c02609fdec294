//go:build faults && linux

package combined

import (
	"flag"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

var (
	shrinking = flag.Bool("shrink", false, "run TestShrink on the plan of -seed, or on -plan")
	planFile  = flag.String("plan", "", "with -shrink, the file of a plan")
	attempts  = flag.Int("attempts", 2, "with -shrink, how often to run each plan, since timing varies")
)

// shrink removes steps, and then settings, for as long as the plan still fails.
func shrink(p plan, fails func(plan) bool) plan {
	for size := (len(p.steps) + 1) / 2; size > 0; size /= 2 {
		for end := len(p.steps); end > 0; end -= size {
			shorter := p.clone()
			shorter.steps = slices.Delete(shorter.steps, max(0, end-size), end)
			if fails(shorter) {
				p = shorter
			}
		}
	}
	return shrinkSettings(p, slices.Sorted(maps.Keys(p.settings)), fails)
}

// shrinkSettings removes those settings at once, or else what it can of each half.
func shrinkSettings(p plan, keys []string, fails func(plan) bool) plan {
	plainer := p.clone()
	for _, key := range keys {
		delete(plainer.settings, key)
	}
	if fails(plainer) {
		return plainer
	}
	if len(keys) <= 1 {
		return p
	}
	half := len(keys) / 2
	return shrinkSettings(shrinkSettings(p, keys[:half], fails), keys[half:], fails)
}

// TestShrink is a tool: make combined-shrink runs it. It prints a small plan that breaks the same rule.
func TestShrink(t *testing.T) {
	if !*shrinking {
		t.Skip("needs -shrink")
	}
	weir := binary(t)
	p := draw(*firstSeed)
	if *planFile != "" {
		p = readPlan(t, *planFile)
	}
	smallest := findFailure(t, p, weir, "")
	if smallest == nil {
		t.Fatalf("the plan passed %d times; raise -attempts", *attempts)
	}
	rule := smallest.violation.rule
	p = shrink(p, func(candidate plan) bool {
		failure := findFailure(t, candidate, weir, rule)
		if failure != nil {
			smallest = failure
			t.Logf("%d steps and %d settings still fail", len(candidate.steps), len(candidate.settings))
		}
		return failure != nil
	})
	t.Logf("%v\n\nwhat happened:\n%s\nthe plan, for a file in testdata:\n%v", smallest.violation, smallest.report, p)
}

// findFailure returns a run of the plan that breaks the rule, or nil. An empty rule stands for any.
func findFailure(t *testing.T, p plan, weir, rule string) *outcome {
	var failure atomic.Pointer[outcome]
	var runs sync.WaitGroup
	for range *attempts {
		runs.Go(func() {
			result, err := runPlan(p, weir)
			if err != nil {
				t.Error(err)
			}
			if result.violation != nil && (rule == "" || result.violation.rule == rule) {
				failure.Store(&result)
			}
		})
	}
	runs.Wait()
	return failure.Load()
}

func TestShrinkingKeepsOnlyWhatAFailureNeeds(t *testing.T) {
	p := draw(1)
	p.settings["wab.attest"] = "true"
	first, second := step{"burst", 7, 0}, step{"rescue", 7, 0}
	p.steps[3], p.steps[10] = first, second
	small := shrink(p, func(p plan) bool {
		return slices.Contains(p.steps, first) && slices.Contains(p.steps, second) && p.settings["wab.attest"] != ""
	})
	const want = "set wab.attest true\nburst 7 0\nrescue 7 0\n"
	if small.String() != want {
		t.Errorf("got\n%vwant\n%s", small, want)
	}
}

func TestAPrintedPlanCanBeReadBack(t *testing.T) {
	drawn := draw(1)
	read, err := parsePlan(drawn.String())
	if err != nil || !maps.Equal(read.settings, drawn.settings) || !slices.Equal(read.steps, drawn.steps) {
		t.Errorf("got %v\n%vwant\n%v", err, read, drawn)
	}
}
