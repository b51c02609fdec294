//go:build !linux && !darwin

package cli

import "github.com/spf13/cobra"

// brokerCommands returns nil, because the broker's log is not supported on this system.
func brokerCommands() []*cobra.Command { return nil }
