package order

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestHowLongAMessageWaitsForThePreviousOne(t *testing.T) {
	const leavesAfter = time.Minute
	closed := make(chan struct{})
	close(closed)
	for name, c := range map[string]struct {
		isReading, isOtherLink, isPassed bool
		giveUp                           <-chan struct{}
		waits                            time.Duration
	}{
		"its body stalls":    {isReading: true, isPassed: true, waits: time.Second},
		"it is being queued": {waits: leavesAfter},
		"on another link":    {isOtherLink: true},
		"the wait is ended":  {giveUp: closed, isPassed: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var line Line
				link := make(chan struct{})
				first, _ := line.Join(link, nil)
				first.IsReading.Store(c.isReading)
				time.Sleep(time.Hour) // while nothing waits
				time.AfterFunc(leavesAfter, first.Leave)
				if c.isOtherLink {
					link = make(chan struct{})
				}
				began := time.Now()
				second, passed := line.Join(link, c.giveUp)
				if waited := time.Since(began); waited != c.waits || (passed != nil) != c.isPassed {
					t.Errorf("waited for %v, and passed: %v", waited, passed != nil)
				}
				<-first.left
				if line.last[link] != second {
					t.Error("the first message took the second out of the line")
				}
				second.Leave()
				if len(line.last) != 0 {
					t.Errorf("%d links remain", len(line.last))
				}
			})
		})
	}
}
