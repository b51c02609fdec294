// Package web tests the Web transport, with proxies, blocked UDP and browsers.
package web

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

func TestMain(m *testing.M) { weidatest.RunTests(m) }
