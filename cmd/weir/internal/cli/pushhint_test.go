package cli

import (
	"os"
	"strings"
	"testing"
)

func TestPushPointsOutAnIndentedJSONValue(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("weir.toml", []byte("admin.listen = ''\nwab.segment_bytes = '1MiB'\nsink.type = 'discard'"), 0o600))
	startDaemon(t)
	for text, wantHint := range map[string]bool{
		"{\n  \"a\": 1\n}\n":                  true,
		"\ufeff[\r\n\t{\"a\": 1}\r\n]\r\n":    true,
		"[{\n  \"a\": 1\n}]":                  true,
		"{\"a\": 1,\n \"b\": 2}":              true,
		"{\"a\": 1}\n {\"a\": 2}\n":           false,
		"[12:00] failed,\n  at main.go:1\n":   false,
		"{\n":                                 false,
		"first\n{\n  \"in a log\": true\n}\n": false,
	} {
		var out, said strings.Builder
		status := Main([]string{"push"}, strings.NewReader(text), &out, &said)
		if status != 0 || out.Len() > 0 || strings.Contains(said.String(), "jq -c") != wantHint {
			t.Errorf("%q: exit status %d: %s%s", text, status, &out, &said)
		}
	}
}
