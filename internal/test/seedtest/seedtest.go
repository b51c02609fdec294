// Package seedtest gives a test random numbers that can be drawn again.
package seedtest

import (
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

const variable = "TEST_SEED"

// roots has a generator for each running test. It seeds the test's other generators, so one seed repeats them all.
var roots sync.Map

// Rand returns a new generator, which is safe for concurrent use. A test's first call logs the seed, which is
// $TEST_SEED if that is set.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	seed := rand.Uint64()
	if text := os.Getenv(variable); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", variable, err)
		}
	}
	root, existed := roots.LoadOrStore(t, newGenerator(seed))
	if !existed {
		t.Cleanup(func() { roots.Delete(t) })
		t.Logf("seed %d; %s=%[1]d draws the same numbers", seed, variable)
	}
	return newGenerator(root.(*rand.Rand).Uint64())
}

func newGenerator(seed uint64) *rand.Rand {
	return rand.New(&lockedSource{source: rand.NewPCG(seed, 0)})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
