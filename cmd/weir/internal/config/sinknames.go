package config

import (
	"fmt"

	"github.com/weir-agent/weir/engine/datadir"
)

// A [sink] behaves like a single [[sink]], but the two forms were released with different names for their files,
// keys and labels. Other packages ask for those names here.

// LogCursor is the name of the cursor that the log itself keeps.
const LogCursor = datadir.LogCursor

// LabelsSinks reports whether metrics and log output carry the sink's name.
func (c *Config) LabelsSinks() bool { return len(c.Sinks) > 0 }

// CursorName returns the name under which the cursor of s is stored.
func (c *Config) CursorName(s *Sink) string {
	if len(c.Sinks) == 0 {
		return LogCursor
	}
	return s.Name
}

// SinkKeyPrefix returns how the keys of the sink with that index begin in an Update.
func (c *Config) SinkKeyPrefix(sink int) string {
	if len(c.Sinks) == 0 {
		return "sink."
	}
	return fmt.Sprintf("sink[%d].", sink)
}
