package peers

import (
	"strings"
	"testing"
)

func TestABadEntryIsNamedWithItsCure(t *testing.T) {
	key := " sha256:" + strings.Repeat("a", 64)
	for line, want := range map[string]string{
		key:                 "write a name and a key",
		"b sha256:12":       "a fingerprint or ca",
		"b ca read":         `"read" is no right`,
		"b ca publish:logs": "is no right",
		"b" + key:           "a has the same key",
		"c ca":              "has an entry already",
		"b\x1b[0m ca":       "plain text",
		"b ca none:/logs":   "is no right",
	} {
		err := Check([]string{"a" + key, "\tc  ca publish consume:/logs ", line})
		if err == nil || !strings.HasPrefix(err.Error(), "entry 3") || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", line, err)
		}
	}
}
