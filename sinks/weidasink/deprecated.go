package weidasink

import "time"

// The defaults of Options.
//
// Deprecated: Zero fields of [Options] take their defaults.
const (
	DefaultContentType    = "application/octet-stream"
	DefaultMaxInFlight    = 512 // at first; it grows while that speeds up delivery
	DefaultConnectTimeout = 10 * time.Second
	DefaultTimeout        = 30 * time.Second
)
