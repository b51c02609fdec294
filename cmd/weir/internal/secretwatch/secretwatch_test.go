package secretwatch

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestOnlyALastingFailureIsReported(t *testing.T) {
	file, pipe := filepath.Join(t.TempDir(), "token"), filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil { // a read of it would hang
		t.Fatal(err)
	}
	secrets := []Secret{{Key: "token", Files: []string{file}}, {Key: "pipe", Files: []string{pipe}}}
	var w Watch
	for i, step := range []struct {
		content string
		invalid int
	}{{"old", 0}, {"", 0}, {"old", 0}, {"", 0}, {"", 1}, {"new", 0}} {
		if err := os.WriteFile(file, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			w.Set(secrets)
		}
		w.startLooks().Wait()
		if got := w.Invalid(); len(got) != step.invalid {
			t.Errorf("step %d: invalid are %v", i, got)
		}
	}
	if got := w.Set(secrets); !slices.Equal(got, []string{"token"}) {
		t.Errorf("renewed are %q", got)
	}
}

func TestEachNewContentIsReviewedOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	var got []string
	w := Watch{Warn: func(_, warning string) { got = append(got, warning) }}
	for i, content := range []string{"first", "first", "second", "second", "", "second"} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			w.Set([]Secret{{Files: []string{file}, Review: func(text string) []string { return []string{text} }}})
		}
		w.startLooks().Wait()
	}
	if !slices.Equal(got, []string{"second"}) {
		t.Errorf("the warnings are %q", got)
	}
}
