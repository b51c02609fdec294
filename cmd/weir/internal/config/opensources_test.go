package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/signing"
)

func TestASinkThatSignsForAnyoneGetsAWarning(t *testing.T) {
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
		warns           bool
	}{
		{"", secret + tcp, true},
		{"paths = ['/hooks']", secret + tcp, true},
		{"", secret + "[source.http]\nlisten = ':2'\nallow_unauthenticated = true", true},
		{"", secret + "[source.otlp]\nlisten = ['127.0.0.1:2']", true},
		{"", secret + socket + "mode = '0666'", true},
		{"", secret + socket, false},
		{"", secret + tcp + secret, false},
		{"", secret + tcp + "token_env = 'SECRET'", false},
		{"source = ['socket']", secret + tcp, false},
		{"", secret, false},
		{"", tcp, false},
	} {
		cfg := mustLoadText(t, fmt.Sprintf(sink, c.route)+c.settings)
		var out strings.Builder
		if err := cfg.PrintSample(&out); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "warning: sink app: it signs") != c.warns || len(cfg.Warnings) > 0 {
			t.Errorf("%+v\nprints %s, and fails a strict check with %q", c, &out, cfg.Warnings)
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
