//go:build faults && linux

package combined

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// keySet has the dotted keys of settings.
type keySet map[string]bool

// keysAddedSince returns the settings that the later binary has, and the earlier one would refuse.
func keysAddedSince(t *testing.T, earlier, later string) keySet {
	t.Helper()
	added := keysOf(t, later)
	for key := range keysOf(t, earlier) {
		delete(added, key)
	}
	return added
}

func keysOf(t *testing.T, program string) keySet {
	t.Helper()
	show := exec.Command(program, "config", "show", "--json", "--config", os.DevNull)
	show.Env = []string{}
	out, err := show.Output()
	if err != nil {
		t.Fatalf("%v: %v", show, err)
	}
	keys := keySet{}
	for line := range strings.Lines(string(out)) {
		var setting struct{ Key string }
		if err := json.Unmarshal([]byte(line), &setting); err != nil {
			t.Fatal(err)
		}
		keys[setting.Key] = true
	}
	return keys
}

// without returns a copy that lacks some keys. They have prefix before the keys of s.
func (s settings) without(keys keySet, prefix string) settings {
	rest := maps.Clone(s)
	maps.DeleteFunc(rest, func(key, _ string) bool { return keys[prefix+key] })
	return rest
}
