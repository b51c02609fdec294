package cli

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/weida"
)

// failoverDelay is how long one address is tried before the next is tried too.
const failoverDelay = 250 * time.Millisecond

// splitAddresses returns the distinct addresses in args, each of which may be a comma-separated
// list. A comma that no scheme follows belongs to a path.
func splitAddresses(args []string) (addresses []string) {
	for _, arg := range args {
		var list []string
		for part := range strings.SplitSeq(arg, ",") {
			if len(list) == 0 || strings.Contains(part, "://") {
				list = append(list, part)
			} else {
				list[len(list)-1] += "," + part
			}
		}
		for _, a := range list {
			if a = strings.TrimSpace(a); !slices.Contains(addresses, a) {
				addresses = append(addresses, a)
			}
		}
	}
	return addresses
}

// connectAny connects to one of addresses, preferring earlier ones. It fails if all of them do.
func (d *dialFlags) connectAny(ctx context.Context, e endpoint, addresses []string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(addresses))
	for i, address := range addresses {
		go func() {
			select {
			case <-time.After(time.Duration(i) * failoverDelay):
				results <- d.connect(ctx, e, address)
			case <-ctx.Done():
				results <- context.Cause(ctx)
			}
		}()
	}
	var errs []error
	for range addresses {
		err := <-results
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// failOver connects to address whenever sub has no responsive peer, until ctx is canceled. Once an
// address has connected, sub redials it itself.
func (d *dialFlags) failOver(ctx context.Context, sub *weida.Subscriber, address string) {
	for {
		select {
		case <-time.After(failoverDelay):
		case <-ctx.Done():
			return
		}
		if sub.PeerCount() == 0 {
			_ = sub.Connect(ctx, address) // tried again while there is no peer
		}
	}
}
