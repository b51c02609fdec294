//go:build faults && linux

package combined

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A plan is all that a history does. Any subset of its steps is a valid plan too. As text:
//
//	# A comment.
//	set wab.compression "zstd"
//	set sink0.drain.order_key "{.key}"
//	burst 0 1
type plan struct {
	// settings has TOML values. A key is weir's own, or begins with sink0. to sink3. for one destination, or with site.
	// for a choice of the test.
	settings map[string]string
	steps    []step
}

// A step is a row of the table of steps, with its arguments.
type step struct {
	kind    string
	sink    int // selects one of the sinks that are configured by then
	variant int // selects sizes and alternatives, as the step defines
}

func (s step) String() string { return fmt.Sprint(s.kind, " ", s.sink, " ", s.variant) }

func (p plan) String() string {
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(p.settings)) {
		fmt.Fprintln(&text, "set", key, p.settings[key])
	}
	for _, s := range p.steps {
		fmt.Fprintln(&text, s)
	}
	return text.String()
}

func (p plan) clone() plan { return plan{maps.Clone(p.settings), slices.Clone(p.steps)} }

func (p plan) has(kind string) bool {
	return slices.ContainsFunc(p.steps, func(s step) bool { return s.kind == kind })
}

func parsePlan(text string) (plan, error) {
	p := plan{settings: map[string]string{}}
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if setting, ok := strings.CutPrefix(line, "set "); ok {
			key, value, _ := strings.Cut(setting, " ")
			p.settings[key] = value
			continue
		}
		var s step
		if _, err := fmt.Sscan(line, &s.kind, &s.sink, &s.variant); err != nil {
			return p, fmt.Errorf("parse the step %q: %w; write its kind and two numbers", line, err)
		}
		if _, known := kindNamed(s.kind); !known {
			return p, fmt.Errorf("parse the step %q: the table of steps has no such kind", line)
		}
		p.steps = append(p.steps, s)
	}
	return p, nil
}
