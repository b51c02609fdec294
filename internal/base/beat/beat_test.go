package beat

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestChecksThatBeginApartWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		first := Next()
		<-time.After(700 * time.Millisecond)
		second := Next()
		slow := time.After(Delay(Interval))
		a, b, c := (<-first).Sub(began), (<-second).Sub(began), (<-slow).Sub(began)
		if a != Interval || b != Interval || c != 2*Interval {
			t.Errorf("woke after %v, %v and %v", a, b, c)
		}
	})
}
