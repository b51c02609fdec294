package filesource

import (
	"os"
	"strings"
	"testing"
)

func TestStateHasAVersionAndRefusesALaterOne(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.open()
	if text, err := os.ReadFile(r.set.State); err != nil || !strings.Contains(string(text), `"version":1`) {
		t.Errorf("the state has no version: %s, %v", text, err)
	}
	for _, later := range []string{`{"version":2}`, `{"files":"of another type","version":2}`} {
		r.must(os.WriteFile(r.set.State, []byte(later), 0o600))
		if _, err := New(r.set, r.recorder); err == nil || !strings.Contains(err.Error(), "version 2") {
			t.Errorf("%s: got %v, want an error that names the version", later, err)
		}
	}
}
