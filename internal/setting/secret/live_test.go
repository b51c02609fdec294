//go:build unix

package secret

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// save writes a file that always has the same time, as some deployment tools do.
func save(t *testing.T, path, text string) {
	t.Helper()
	at := time.Unix(1, 0)
	if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chtimes(path, at, at)); err != nil {
		t.Fatal(err)
	}
}

func TestAValueFollowsItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "token")
		loads := 0
		live := Follow(func() (string, error) {
			loads++
			return Text{File: path}.Read()
		}, path)
		expect := func(want string, fails bool) {
			t.Helper()
			if got, err := live.Get(); got != want || (err != nil) != fails {
				t.Fatalf("got %q, %v; want %q", got, err, want)
			}
		}
		expect("", true)
		save(t, path, "one")
		expect("one", false)
		expect("one", false)
		if loads != 2 {
			t.Errorf("%d loads, want none for an unchanged file", loads)
		}

		save(t, path+".new", "two")
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
		expect("two", false)

		save(t, path, "six") // nothing but the contents shows this change
		time.Sleep(maxAge)
		expect("six", false)

		save(t, path, "")
		expect("six", true)
		save(t, path, "seven")
		expect("seven", false)
	})
}

func TestAPipeIsReadOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		loads := 0
		live := Follow(func() (int, error) {
			loads++
			return loads, nil
		}, path)
		for range 2 {
			if n, err := live.Get(); n != 1 || err != nil {
				t.Errorf("load %d, %v", n, err)
			}
			time.Sleep(maxAge)
		}
	})
}
