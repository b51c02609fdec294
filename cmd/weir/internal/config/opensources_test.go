package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting"
)

func TestASinkThatSignsForAnyoneIsRefused(t *testing.T) {
	t.Setenv("SECRET", signing.NewSecret())
	const (
		sink = "[[sink]]\nname = 'rest'\ntype = 'discard'\n[[sink]]\nname = 'app'\ntype = 'http'\n%s\n" +
			"[sink.http]\nurl = 'http://127.0.0.1:1/'\nformat = 'request'\n"
		secret = "signing_secret_env = 'SECRET'\n"
		tcp    = "[source.http]\nlisten = '127.0.0.1:2'\n"
		socket = "[source.http]\nlisten = '/run/hooks.sock'\n"
	)
	for _, c := range []struct {
		route, settings string
		isRefused       bool
	}{
		{"", secret + tcp, true},
		{"paths = ['/hooks']", secret + tcp, true},
		{"", secret + "[source.http]\nlisten = ':2'\nallow_unauthenticated = true", false},
		{"", secret + "[source.otlp]\nlisten = ['127.0.0.1:2']", true},
		{"", secret + socket + "mode = '0666'", true},
		{"", secret + socket, false},
		{"", secret + tcp + secret, false},
		{"", secret + tcp + "token_env = 'SECRET'", false},
		{"source = ['socket']", secret + tcp, false},
		{"", secret, false},
		{"", tcp, false},
	} {
		_, err := Load(setting.Source{Env: []string{"WEIR_CONFIG_TEXT=" + fmt.Sprintf(sink, c.route) + c.settings}})
		if (err != nil) != c.isRefused || err != nil && !strings.Contains(err.Error(), "allow_unauthenticated = true") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTheCheckReadsASourcesSecretsByItsScheme(t *testing.T) {
	t.Setenv("SECRET", "any words")
	const text = "[sink]\ntype = 'discard'\n[source.http]\nlisten = '127.0.0.1:2'\nsigning_secret_env = 'SECRET'\n"
	for scheme, want := range map[string]int{"standard": 1, "github": 0} {
		cfg := mustLoadText(t, text+fmt.Sprintf("signing_scheme = %q", scheme))
		var errs []error
		for _, r := range cfg.Readers() {
			if err := r.Try(); err != nil {
				errs = append(errs, err)
			}
		}
		if len(errs) != want {
			t.Errorf("%s: got %v, want %d errors", scheme, errs, want)
		}
	}
}
