package send

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAShortStepAfterARestCountsAsSleep(t *testing.T) {
	for name, c := range map[string]struct {
		sleep, step time.Duration
		want        bool
	}{
		"woken by a timer": {time.Second, time.Millisecond, true},
		"stuck in a step":  {time.Second, 2 * time.Second, false},
		"spinning":         {time.Microsecond, time.Millisecond, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var a Activity
			a.sleep(true)
			<-time.After(c.sleep)
			a.wake()
			<-time.After(c.step)
			if sleeps, _ := a.Sleeps(); sleeps != c.want {
				t.Errorf("%s: Sleeps is %t", name, sleeps)
			}
		})
	}
}
