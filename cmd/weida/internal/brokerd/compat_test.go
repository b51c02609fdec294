package brokerd

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/compattest"
)

func TestCompatibleSettings(t *testing.T) {
	compattest.Check(t, compattest.Settings(new(Config)), "weida-settings")
}

func TestCompatibleRoutes(t *testing.T) {
	compattest.Check(t, compattest.Routes(new(admin).routes), "weida-routes")
}
