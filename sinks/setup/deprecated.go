package setup

import "github.com/weir-agent/weir/internal/setting"

// Faults collects the errors in a sink's options. [Secret.Check], [TLS.Check] and [Columns.Check]
// add to it.
type Faults = setting.Faults

// NewFaults returns an empty Faults for the keys of a section, such as "sink.kafka".
func NewFaults(section string) *Faults { return setting.NewFaults(section) }

// Unfit is an error in a sink's configuration.
//
// Deprecated: Use [ConfigError].
type Unfit = ConfigError
