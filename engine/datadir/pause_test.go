package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-agent/weir/wab/vfs"
)

// The names of these files are a stored format.
func TestTheStoredPausesAreRead(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"paused.+all", "paused.api", "routes"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	data, err := vfs.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	got, err := PausedSinks(data)
	slices.Sort(got)
	if want := []string{EverySink, "api"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
