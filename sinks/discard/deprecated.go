// Package discard has a sink that accepts every record and keeps none.
//
// Deprecated: Use [sinks.Discard].
package discard

import "github.com/weir-agent/weir/sinks"

// Sink accepts every record and keeps none.
type Sink = sinks.Discard
