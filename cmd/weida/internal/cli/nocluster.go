//go:build !cluster

package cli

import "github.com/spf13/cobra"

func clusterCommands(_, _ *cobra.Command) []*cobra.Command { return nil }
