//go:build cluster

package cluster

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestWaitingCommitsFailTogetherInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		line := commitLine{turn: make(chan struct{}, 1)}
		unanswered := func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		began := time.Now()
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				err := line.run(t.Context(), unanswered)
				if took := time.Since(began); err == nil || took != commitTimeout {
					t.Errorf("got %v after %v, want an error after %v", err, took, commitTimeout)
				}
			})
		}
		wg.Wait()
	})
}
