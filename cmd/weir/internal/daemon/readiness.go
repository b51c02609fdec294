package daemon

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
)

// readinessAge is how long an answer is reused. Anyone can ask a public source, and a status is costly.
const readinessAge = 100 * time.Millisecond

// readiness answers the readiness checks of the HTTP sources.
type readiness struct {
	status func(owner bool) admin.Status

	mu         sync.Mutex
	conditions []admin.Condition
	asOf       time.Time
}

// accepts reports whether no condition makes that source refuse records.
func (r *readiness) accepts(source string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.asOf) >= readinessAge {
		r.conditions = r.status(false).Conditions
		r.asOf = time.Now()
	}
	return !slices.ContainsFunc(r.conditions, func(c admin.Condition) bool { return condition.Closes(c, source) })
}
