package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/wab/record"
)

// A record that comes back from quarantine gets to a sink as a requeued letter, which keeps the id it was acked with.

const (
	// letterOverhead is more than a store charges for a letter besides its payload.
	letterOverhead = 2 << 10
	// retryInterval is the pause before background work is tried again.
	retryInterval = time.Second
)

// requeue durably gives each letter to the sinks that take its source. It waits for space in their stores.
func (set *sinkSet) requeue(ctx context.Context, letters []deadletter.Letter) error {
	for _, v := range set.deliveries {
		own := slices.DeleteFunc(slices.Clone(letters),
			func(l deadletter.Letter) bool { return !v.sources.Has(l.Source) })
		for len(own) > 0 {
			n, err := v.requeueSome(ctx, own)
			if errors.Is(err, deadletter.ErrFull) {
				v.log.Warn("records are waiting for space in the dead-letter store", "error", err)
				if beat.Sleep(ctx, retryInterval) {
					continue
				}
			}
			if err != nil {
				return err
			}
			own = own[n:]
		}
	}
	return nil
}

// requeueSome requeues as many of the first letters as fit, and returns their number.
func (v *delivery) requeueSome(ctx context.Context, letters []deadletter.Letter) (int, error) {
	st := v.dead.Stats()
	var ids []record.ID
	for i := range letters {
		st.Bytes += int64(len(letters[i].Payload)) + letterOverhead
		if i > 0 && st.Bytes > st.MaxBytes {
			break
		}
		letters[i] = letters[i].As(deadletter.Requeued)
		ids = append(ids, letters[i].ID)
	}
	added := v.account.Inherit(ctx, letters[:len(ids)])
	// This wakes the drain, and covers letters that the store had. The others may be delivered by now.
	if _, err := v.dead.Requeue(ctx, ids...); err != nil && !errors.Is(err, deadletter.ErrNotFound) {
		return 0, err
	}
	return len(ids), added
}
