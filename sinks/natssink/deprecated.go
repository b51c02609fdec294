package natssink

import "github.com/weir-agent/weir/internal/setting"

// Default returns the options with their defaults.
//
// Deprecated: Zero fields of [Options] take their defaults.
func Default() Options {
	var o Options
	setting.Complete(section, &o)
	o.HeaderFields = nil // with a new pointer for each call, no two results would be equal
	return o
}
