package cli

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/signing"
)

func TestTheWebhookStarterIsValidForEveryScheme(t *testing.T) {
	for _, providers := range append(signing.Names(), strings.Join(signing.Names(), ","), "GitHub, stripe,github") {
		t.Chdir(t.TempDir())
		steps := wantOutput(t, 0, "127.0.0.1:8001",
			"config", "init", "weir.toml", "--webhooks", providers, "--sink-url", "http://127.0.0.1:1/hooks")
		for word := range strings.FieldsSeq(strings.ReplaceAll(steps, ",", " ")) {
			if strings.HasSuffix(word, ".secret") {
				must(t, os.WriteFile(word, []byte(signing.NewSecret()), 0o600))
			}
		}
		text, err := os.ReadFile("weir.toml")
		must(t, err)
		must(t, os.WriteFile("weir.toml", []byte(strings.ReplaceAll(string(text), "#headers", "headers")), 0o600))
		out := wantOutput(t, 0, "is valid", "config", "check", "--strict", "--config", "weir.toml")
		if strings.Contains(out, "warning") {
			t.Errorf("%s: %s", providers, out)
		}
	}
}

func TestBadArgumentsWriteNoWebhookStarter(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"--webhooks stripe":                             "add --sink-url",
		"--webhooks= --sink-url http://a":               "at least one",
		"--webhooks stripe,twilio --sink-url http://a":  `"twilio" is not one of standard, stripe`,
		"--webhooks stripe --sink-url postgres://db":    "must begin with http://",
		"--webhooks stripe --sink-url http://a/{id}":    "placeholders",
		"--webhooks stripe --sink-url http://a/\x00bad": "invisible",
	} {
		wantOutput(t, 2, want, append([]string{"config", "init", "weir.toml"}, strings.Fields(args)...)...)
	}
	if exists("weir.toml") {
		t.Error("a file was written")
	}
}

func TestAHandlersOwnURLGetsAWarning(t *testing.T) {
	args := []string{"config", "init", "--webhooks", "github", "--sink-url"}
	wantOutput(t, 0, "is sent to /hooks/github/hooks/github", append(args, "http://127.0.0.1:1/hooks/github")...)
	if out := wantOutput(t, 0, "sink try", append(args, "http://127.0.0.1:1/")...); strings.Contains(out, "warning") {
		t.Error(out)
	}
}
