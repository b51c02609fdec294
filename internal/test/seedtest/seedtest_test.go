package seedtest

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

type recorder struct {
	testing.TB
	log string
}

func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) }

func TestTheLoggedSeedRepeatsTheDraws(t *testing.T) {
	t.Setenv(variable, "")
	first := &recorder{TB: t}
	want := []uint64{Rand(first).Uint64(), Rand(first).Uint64()}
	if Rand(&recorder{TB: t}).Uint64() == want[0] {
		t.Error("another test draws the same number")
	}
	t.Setenv(variable, regexp.MustCompile(`\d+`).FindString(first.log))
	if got := []uint64{Rand(t).Uint64(), Rand(t).Uint64()}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

var (
	testCode = regexp.MustCompile(`(_test\.go|test/.*\.go)$`)
	// unseeded matches the global generator of math/rand, and a generator that is seeded from the clock.
	unseeded = regexp.MustCompile(`rand\.(N|Int\w*|Uint\w*|\w*Float\d+|Perm|Shuffle)\(|rand\.New.*time\.Now`)
	// addresses must differ between test programs that run at the same time, whatever their seed.
	addresses = regexp.MustCompile(`://|\bport\b`)
)

func TestNoTestDrawsWithoutASeed(t *testing.T) {
	top := os.DirFS("../../..")
	err := fs.WalkDir(top, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && slices.Contains([]string{".git", ".venv", "bin", "node_modules", "target"}, entry.Name()) {
			return fs.SkipDir
		}
		if !testCode.MatchString(path) {
			return nil
		}
		text, err := fs.ReadFile(top, path)
		logsItsSeed := strings.Contains(string(text), `Logf("seed `)
		for i, line := range strings.Split(string(text), "\n") {
			drawsThatSeed := logsItsSeed && strings.Contains(line, "seed :=")
			if unseeded.MatchString(line) && !drawsThatSeed && !addresses.MatchString(line) {
				t.Errorf("%s:%d: a failure could not be repeated; use seedtest.Rand", path, i+1)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
