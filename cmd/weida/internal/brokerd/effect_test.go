package brokerd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/settingtest"
)

func TestEverySettingTakesEffectOrIsRefused(t *testing.T) {
	flags := map[string]string{"queue": "/other", "allow": "sha256:" + strings.Repeat("ab", 32)}
	settingtest.TakesEffectOrIsRefused(t, func() *Config { return new(Config) }, "[[queue]]\npath = \"/q\"", flags,
		func(c *Config, key string) bool { return !strings.HasPrefix(key, "cluster.") || c.Cluster.Name != "" })
}

func TestVariablesOfKubernetesServicesAreIgnored(t *testing.T) {
	for variable, ignored := range map[string]bool{
		"WEIDA_BROKER_PORT=udp://192.0.2.1:7443":          true,
		"WEIDA_BROKER_0_PORT=tcp://[2001:db8::1]:443":     true,
		"WEIDA_BROKER_PORT_7443_UDP=udp://192.0.2.1:7443": true,
		"WEIDA_BROKER_PORT_7443_UDP_ADDR=192.0.2.1":       true,
		"WEIDA_WEB_PORT_443_TCP_PORT=443":                 true,
		"WEIDA_WEB_PORT_443_TCP_PROTO=tcp":                true,
		"WEIDA_CLUSTER_SERVICE_HOST=192.0.2.1":            true,
		"WEIDA_ADMIN_SERVICE_PORT=9186":                   true,
		"WEIDA_ADMIN_SERVICE_PORT_HTTP_METRICS=9186":      true,
		"WEIDA_BROKER_PORT=7443":                          false, // a person's guess
		"WEIDA_BROKER_LISTN=:7443":                        false,
	} {
		flags := map[string]string{"queue": "/q", "trust.anybody": "true"}
		if err := Load(new(Config), setting.Source{Env: []string{variable}, Flags: flags}); (err == nil) != ignored {
			t.Errorf("%s: got %v", variable, err)
		}
	}
}

func TestSettingsWithoutEffectOnlyWarn(t *testing.T) {
	file := filepath.Join(t.TempDir(), "broker.toml")
	text := "broker.socket = 'none'\ntrust.anybody = true\n" +
		"cluster.node = 'n1'\n[[queue]]\npath = '/q'\ndurability = 'memory'\nmax_disk_bytes = '1GiB'"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var c Config
	if err := Load(&c, setting.Source{File: file}); err != nil || len(c.warnings) != 2 {
		t.Errorf("got %v and %q, want two warnings", err, c.warnings)
	}
}

func TestEverySettingComesFromTheEnvironment(t *testing.T) {
	settingtest.EverySettingComesFromTheEnvironment(t, func() *Config { return new(Config) })
}
