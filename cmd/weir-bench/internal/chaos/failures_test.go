package chaos

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyALoggedFailureExcusesAnAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f storeFailures
		start := time.Now()
		for _, line := range []string{"healthy", failureLine, failureLine, "", "healthy", ""} { // "" ends a process
			if fmt.Fprintln(&f, line); line == "" {
				f.ended()
			}
			<-time.After(10 * time.Second)
		}
		for second, want := range map[int]bool{5: false, 10: true, 15: true, 30: true, 35: false, 45: false} {
			if got := f.cover(start.Add(time.Duration(second) * time.Second)); got != want {
				t.Errorf("second %d: %v, want %v", second, got, want)
			}
		}
	})
}
