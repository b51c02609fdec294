//go:build cluster

package brokerd

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/compattest"
)

func TestCompatibleClusterRoutes(t *testing.T) {
	compattest.Check(t, compattest.Routes(new(node).routes), "weida-routes", "weida-routes-cluster")
}
