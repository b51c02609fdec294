package compattest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func factsOf(lines ...string) Facts {
	f := Facts{}
	for _, l := range lines {
		f[l] = true
	}
	return f
}

func TestABreakIsNamedAndAnAdditionPasses(t *testing.T) {
	recorded := []string{"a: accepts from 2", "a: accepts up to 10", "a: int", "a: reloads"}
	for _, tc := range []struct{ old, replacement, want string }{
		{"a: int", "a: int\nb: int", "[]"},
		{"a: int", "a: text", "[a has changed from 'int' to 'text']"},
		{"a: reloads", "b: reloads", "[a has changed: 'reloads' no longer holds]"},
		{"from 2", "from 1", "[]"},
		{"from 2", "from 3", "[a has changed from 'accepts from 2' to 'accepts from 3']"},
		{"to 10", "to 11", "[]"},
		{"to 10", "to 9", "[a has changed from 'accepts up to 10' to 'accepts up to 9']"},
	} {
		now := strings.Split(strings.Replace(strings.Join(recorded, "\n"), tc.old, tc.replacement, 1), "\n")
		if got := fmt.Sprint(factsOf(now...).broken(recorded)); got != tc.want {
			t.Errorf("%q: got %s, want %s", tc.replacement, got, tc.want)
		}
	}
	if got := fmt.Sprint(factsOf("b: int").broken([]string{"a: int"})); got != "[a was removed (int)]" {
		t.Errorf("got %s", got)
	}
}

func TestRecordingNeverDropsALine(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct {
		facts         Facts
		record, fails bool
		want          string
	}{
		{factsOf("b: 1"), false, true, ""}, // a missing snapshot guards nothing
		{factsOf("b: 1"), true, false, "b: 1\n"},
		{factsOf("a: 1", "b: 1"), false, false, "b: 1\n"},
		{factsOf("a: 1", "b: 1"), true, false, "a: 1\nb: 1\n"},
		{factsOf("a: 2", "c: 1"), true, true, "a: 1\nb: 1\n"},
		{Facts{"a: 1": true, "b: 1": false, "c: 1": false}, true, false, "a: 1\nb: 1\n"},
	} {
		_, err := check(dir, step.facts, step.record, []string{"s"})
		got, _ := os.ReadFile(filepath.Join(dir, "s.txt")) // missing at first
		if (err != nil) != step.fails || string(got) != step.want {
			t.Fatalf("%+v: got %q, %v", step, got, err)
		}
	}
}
