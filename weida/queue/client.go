package queue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/deadlink"
)

const (
	maxAddresses = 64
	firstBackoff = 10 * time.Millisecond
	maxBackoff   = time.Second
)

// client is what a Producer and a Consumer share: the runtime, and the first connection to each address.
type client struct {
	addresses   []string
	runtime     *weida.Runtime
	ownsRuntime bool

	ctx    context.Context // canceled when the client closes
	cancel context.CancelFunc
	tasks  sync.WaitGroup
}

// newClient checks the addresses. If runtime is nil, the client gets its own.
func newClient(runtime *weida.Runtime, addresses []string) (*client, error) {
	if len(addresses) == 0 || len(addresses) > maxAddresses {
		return nil, fmt.Errorf("dial queue: got %d addresses; give 1 to %d", len(addresses), maxAddresses)
	}
	for _, address := range addresses {
		if _, err := weida.ParseAddress(address); err != nil {
			return nil, fmt.Errorf("dial queue %q: %w", address, err)
		}
	}
	c := &client{runtime: runtime, ownsRuntime: runtime == nil}
	c.addresses = slices.Compact(slices.Sorted(slices.Values(addresses)))
	if c.ownsRuntime {
		var err error
		c.runtime, err = weida.NewRuntime(weida.Options{Log: deadlink.OnlyStalls(slog.Default())})
		if err != nil {
			return nil, err
		}
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// connectAny returns once one address is connected, or all have failed. The library redials only an
// address that it has reached, so the others are retried here until the client closes.
func (c *client) connectAny(ctx context.Context, connect func(ctx context.Context, address string) error) error {
	firstAttempts := make(chan error, len(c.addresses))
	for _, address := range c.addresses {
		c.tasks.Go(func() {
			err := connect(c.ctx, address)
			firstAttempts <- err
			for err != nil && pause(c.ctx, maxBackoff) {
				err = connect(c.ctx, address)
			}
		})
	}
	var failures []error
	for range c.addresses {
		select {
		case err := <-firstAttempts:
			if err == nil {
				return nil
			}
			failures = append(failures, err)
		case <-ctx.Done():
			return errors.Join(append(failures, fmt.Errorf("dial queue: %w", context.Cause(ctx)))...)
		}
	}
	return errors.Join(failures...)
}

// close stops the client. closeEndpoints must unblock any task that ignores c.ctx.
func (c *client) close(closeEndpoints func()) error {
	c.cancel()
	closeEndpoints()
	c.tasks.Wait()
	if c.ownsRuntime {
		return c.runtime.Shutdown()
	}
	return nil
}

// pause waits for between half of d and d. It returns false if ctx is done first.
func pause(ctx context.Context, d time.Duration) bool {
	return beat.Sleep(ctx, d/2+rand.N(d/2))
}
