package cli

import (
	"io"
	"testing"

	"github.com/weir-agent/weir/internal/test/compattest"
)

func TestCompatibleCommands(t *testing.T) {
	compattest.Check(t, compattest.Commands(newRoot(io.Discard)), "weir-bench-commands")
}
