//go:build linux || darwin || freebsd

package unixsocket

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRemedyFitsTheSocketsMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "s")
	s, err := Serve(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for mode, want := range map[fs.FileMode]string{
		0o600: "set weir's socket.mode to 0666", 0o660: "add user id 1000 to it", 0o666: "security policy",
	} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if got := remedy(path, 1000); !strings.Contains(got, want) {
			t.Errorf("mode %#o: got %q, want %q", mode, got, want)
		}
	}
}

// The path that the error suggests must work.
func TestServeInASharedDirectory(t *testing.T) {
	shared := t.TempDir()
	if err := os.Chmod(shared, 0o777); err != nil {
		t.Fatal(err)
	}
	suggested := filepath.Join(shared, "weir", "s")
	if _, err := Serve(filepath.Join(shared, "s")); err == nil || !strings.Contains(err.Error(), suggested) {
		t.Errorf("got %v", err)
	}
	s, err := Serve(suggested)
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
}
