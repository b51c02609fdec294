package condition

import (
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/stages"
)

// isOperation reports whether a stage is an operator's command. It may be slow without any fault.
func isOperation(kind stages.Kind) bool { return kind == stages.Reload || kind == stages.Erasure }

// operations reports the slow commands. While all else is well, they are only a hint, except for a reload that hangs.
func (j *judge) operations() {
	hasTrouble := len(j.found) > 0
	for _, s := range j.Stages.Stalls {
		if !isOperation(s.Kind) || !s.Lasts() {
			continue
		}
		hangs := s.Kind == stages.Reload && j.Now.Sub(s.From) >= badAfter
		if hasTrouble || hangs {
			j.add(j.describeOperation(s))
		}
	}
}

func (j *judge) describeOperation(s stages.Stall) admin.Condition {
	if s.Kind == stages.Reload {
		return admin.Condition{
			Name: "reload_slow", Level: admin.Warn, Fact: "A reload has been running " + j.since(s.From) + ".",
			Remedy: "It waits for the requests in flight, and reads the configuration, the keys and the secrets. " +
				"If it does not end, check their mounts",
		}
	}
	return admin.Condition{
		Name: "erasure_slow", Level: admin.Warn,
		Fact:   "An erasure has been rewriting a dead-letter queue " + j.since(s.From) + ".",
		Remedy: "Delivery may wait for it, and continues by itself",
	}
}

// operationHint describes a command that is slow at present, or returns "".
func (j *judge) operationHint() string {
	for _, s := range j.Stages.Stalls {
		if isOperation(s.Kind) && s.Lasts() {
			return j.describeOperation(s).String()
		}
	}
	return ""
}
