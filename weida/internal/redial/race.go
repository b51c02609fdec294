package redial

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/transport"
)

// race dials addrs as RFC 8305 describes and returns the first link. Each dial starts when the one
// before it has failed or has run for stagger, and goes on while later ones run. An untrusted key
// ends the race.
func race(ctx context.Context, addrs []netip.Addr, stagger time.Duration,
	dial func(context.Context, netip.Addr) (transport.Link, error),
) (won transport.Link, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		link transport.Link
		err  error
	}
	results := make(chan result)
	for running := 0; ; {
		var next <-chan time.Time
		if len(addrs) > 0 && (ctx.Err() == nil || won == nil && err == nil && running == 0) {
			go func(ip netip.Addr) {
				link, err := dial(ctx, ip)
				results <- result{link, err}
			}(addrs[0])
			addrs, running, next = addrs[1:], running+1, time.After(stagger)
		}
		if running == 0 {
			break
		}
		select {
		case <-next:
		case r := <-results:
			running--
			switch {
			case r.err == nil && won == nil:
				won = r.link
				cancel()
			case r.err == nil:
				r.link.Close(transport.CodeCanceled, "another address answered first")
			case err == nil || telling(r.err) > telling(err):
				err = r.err
			}
			if _, untrusted := errors.AsType[*identity.UntrustedError](r.err); untrusted {
				cancel()
			}
		}
	}
	if won != nil {
		return won, nil
	}
	return nil, err
}

// telling ranks a dial's error by how much it says about the peer.
func telling(err error) int {
	e, ok := errors.AsType[*transport.CloseError](err)
	switch {
	case ok && e.Cause == transport.CauseTLS:
		return 3
	case ok && e.Remote:
		return 2
	case !ok || e.Cause == transport.CauseIdleTimeout:
		return 1
	}
	return 0 // this machine cannot send to the address
}

// interleave alternates between IPv4 and IPv6 addresses, starting with the family of the first.
func interleave(addrs []netip.Addr) []netip.Addr {
	var first, other []netip.Addr
	for _, ip := range addrs {
		if ip.Unmap().Is4() == addrs[0].Unmap().Is4() {
			first = append(first, ip)
		} else {
			other = append(other, ip)
		}
	}
	mixed := make([]netip.Addr, 0, len(addrs))
	for i := range max(len(first), len(other)) {
		if i < len(first) {
			mixed = append(mixed, first[i])
		}
		if i < len(other) {
			mixed = append(mixed, other[i])
		}
	}
	return mixed
}
