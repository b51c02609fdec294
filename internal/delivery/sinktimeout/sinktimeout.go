// Package sinktimeout has the default of drain.sink_timeout, on which the drain and the daemon's configuration agree.
package sinktimeout

import "time"

// margin lets a sink's own timeout come first, because its error says what the sink was waiting for.
const margin = 30 * time.Second

// Default returns the drain's timeout for a sink with that timeout of its own, which is 0 if it has none.
func Default(own time.Duration) time.Duration { return max(time.Minute, own+margin) }
