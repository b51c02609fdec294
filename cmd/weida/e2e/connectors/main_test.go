// Package connectors tests the connectors against the servers that they connect to.
package connectors

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

func TestMain(m *testing.M) { weidatest.RunTests(m) }
