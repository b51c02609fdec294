//go:build linux

package operations

import (
	"strings"
	"testing"
)

func TestAnEmptyKeyVariableIsPointedOutAndFailsNothing(t *testing.T) {
	const hint = "WEIR_KEYS is empty or not set, so records are NOT encrypted"
	for name, c := range map[string]struct {
		env      []string
		wantHint bool
	}{
		"unset": {nil, true},
		"blank": {[]string{"MY_WEIR_KEYS= \n"}, true},
		"set":   {[]string{"MY_WEIR_KEYS=" + strings.Repeat("5a", 32)}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, map[string][]string{"default": nil})
			s.Env = append(s.Env, "WEIR_WAB_KEY_ENV=MY_WEIR_KEYS")
			s.Env = append(s.Env, c.env...)
			s.write()
			said := map[string]string{"check": s.run("config check --strict --as-daemon")}
			s.start()
			s.run("status --check=warn")
			said["status"] = s.run("status")
			s.stop()
			said["log"] = s.Log.String()
			s.start()
			said["reload"] = s.run("reload")
			for where, text := range said {
				if strings.Contains(strings.Join(strings.Fields(text), " "), hint) != c.wantHint {
					t.Errorf("%s: want a hint: %t\n%s", where, c.wantHint, text)
				}
			}
		})
	}
}
