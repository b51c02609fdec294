package brokerd

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting/settingtest"
)

func TestEverySettingTakesEffectOrIsRefused(t *testing.T) {
	flags := map[string]string{"queue": "/other", "allow": "sha256:" + strings.Repeat("ab", 32)}
	settingtest.TakesEffectOrIsRefused(t, func() *Config { return new(Config) }, "[[queue]]\npath = \"/q\"", flags,
		func(c *Config, key string) bool { return !strings.HasPrefix(key, "cluster.") || c.Cluster.Name != "" })
}
