package kafkasink

import "github.com/weir-agent/weir/internal/setting"

// Default returns the options with their defaults.
//
// Deprecated: Zero fields of [Options] take their defaults.
func Default() Options {
	var o Options
	setting.Complete(section, &o)
	return o
}
