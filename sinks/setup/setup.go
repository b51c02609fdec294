// Package setup holds the code that network sinks share to build a client from their options: connections and the
// names of columns.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package setup

// ConfigError is a configuration error found while connecting, in a section's options or in a resource
// that they refer to. An operator must fix it.
type ConfigError struct {
	Section string
	// Err is the cause. Its text starts with the configuration key.
	Err error
}

func (e *ConfigError) Error() string { return e.Section + "." + e.Err.Error() }

// Unwrap returns Err.
func (e *ConfigError) Unwrap() error { return e.Err }
