package connectors

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/weida/connector"
)

func TestTheStateFollowsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Connector{Log: slog.New(slog.DiscardHandler)}
		c.setState(nil)
		confirms := make(chan error)
		defer close(confirms)
		send := c.watched(func(context.Context, *connector.Message) error { return <-confirms })
		after := func(d time.Duration, want error) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if got := c.State(); !errors.Is(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		for range 3 {
			go func() { _ = send(t.Context(), nil) }()
		}
		go c.watchProgress(t.Context())
		limit := stages.Connector.Limit()
		after(limit-1, nil)
		confirms <- nil
		after(limit-1, nil) // slow, but making progress
		after(beat.Interval, errStalled)
		confirms <- nil
		after(0, nil)
		confirms <- nil
		after(time.Hour, nil) // idle
	})
}
