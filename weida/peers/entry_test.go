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
		"Shop 9 ca none":    "in single quotes",
		"'Shop 9 ca none":   "closing quote",
		"'' ca":             "write a name and a key",
	} {
		err := Check([]string{"a" + key, "\tc  ca publish consume:/logs ", line})
		if err == nil || !strings.HasPrefix(err.Error(), "entry 3") || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", line, err)
		}
	}
}

// A certificate's common name may have spaces, and its machine must be able to get the right none.
func TestANameInQuotesMayHaveSpaces(t *testing.T) {
	all, err := parse([]string{` 'Shop  9' ca none`, `"Joe's shop"	ca publish`, `o'clock ca consume`})
	if err != nil {
		t.Fatal(err)
	}
	for name, right := range map[string]string{"Shop  9": none, "Joe's shop": Publish, "o'clock": Consume} {
		if e := all.byName[name]; e.name != name || !e.may(right, "/") {
			t.Errorf("%q has the entry %+v", name, e)
		}
	}
}

// An entry with any right loses the default rights, so shared must not count as one.
func TestSharedIsNoRight(t *testing.T) {
	all, err := parse([]string{"a ca shared", "b ca shared consume", "shared ca"})
	if err != nil {
		t.Fatal(err)
	}
	if e := all.byName["a"]; !e.isShared || len(e.rights) != 0 {
		t.Errorf("a has the entry %+v", e)
	}
	if e := all.byName["b"]; !e.isShared || !e.may(Consume, "/") || e.may(Publish, "/") {
		t.Errorf("b has the entry %+v", e)
	}
	if e := all.byName["shared"]; e.isShared {
		t.Errorf("a name counts as the word: %+v", e)
	}
}
