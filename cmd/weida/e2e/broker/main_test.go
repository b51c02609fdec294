// Package broker tests a standalone broker and its consumers.
package broker

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

func TestMain(m *testing.M) { weidatest.RunTests(m) }
