//go:build linux || darwin

package cli

import (
	"testing"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/test/compattest"
)

func TestCompatibleCommands(t *testing.T) {
	snapshots := []string{"weida-commands"}
	if clusterCommands(new(cobra.Command), new(cobra.Command)) != nil {
		snapshots = append(snapshots, "weida-commands-cluster")
	}
	compattest.Check(t, compattest.Commands(New()), snapshots...)
}
