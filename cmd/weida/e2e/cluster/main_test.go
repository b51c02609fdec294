//go:build cluster

// Package cluster tests clusters of brokers, through failures and the procedures of the manual.
package cluster

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

func TestMain(m *testing.M) { weidatest.RunTests(m) }
