// Package commands tests the weida command's messaging patterns, and the examples of its manual.
package commands

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

func TestMain(m *testing.M) { weidatest.RunTests(m) }
