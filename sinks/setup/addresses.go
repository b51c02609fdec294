package setup

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// minDialTime is the least time that one of several addresses gets, as in package net.
const minDialTime = 2 * time.Second

// addresses chooses among the addresses of a host. Package net moves on only if it cannot connect, so a server that
// accepts connections and then fails would get every request. It is safe for concurrent use.
type addresses struct {
	// lookup replaces the resolver in tests.
	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

	mu        sync.Mutex
	hosts     map[string]*host // by name
	demotions int              // counts all, and so orders them
}

// host is what is known of the addresses of one name.
type host struct {
	last netip.Addr // of the latest connection
	// demoted has the number of the latest demotion of each address. The others come first, in the resolver's order.
	demoted map[netip.Addr]int
}

func (a *addresses) dial(ctx context.Context, dialer *net.Dialer, network, address string) (conn net.Conn, err error) {
	name, port, _ := net.SplitHostPort(address) // The dialer reports an invalid one.
	if _, invalid := netip.ParseAddr(name); invalid == nil || name == "" {
		return dialer.DialContext(ctx, network, address)
	}
	if a.hasDemoted(name) {
		conn, err = a.dialInTurn(ctx, dialer, network, name, port)
	} else {
		conn, err = dialer.DialContext(ctx, network, address)
	}
	if err != nil {
		return nil, err
	}
	if remote, isTCP := conn.RemoteAddr().(*net.TCPAddr); isTCP {
		a.update(name, func(h *host) { h.last = remote.AddrPort().Addr().Unmap() })
	}
	return conn, nil
}

// dialInTurn tries the addresses of a name, beginning with those that have not failed for the longest.
func (a *addresses) dialInTurn(ctx context.Context, dialer *net.Dialer, network, name, port string) (net.Conn, error) {
	if dialer.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, dialer.Timeout)
		defer cancel()
	}
	all, err := a.resolve(ctx, name)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	one := *dialer
	one.Timeout = max(dialer.Timeout/time.Duration(len(all)), minDialTime)
	var firstErr error
	for _, ip := range all {
		conn, err := one.DialContext(ctx, network, net.JoinHostPort(ip.String(), port))
		if err == nil {
			return conn, nil
		}
		firstErr = cmp.Or(firstErr, err)
		a.update(name, func(h *host) { a.demoteLocked(h, ip) })
		if ctx.Err() != nil {
			break
		}
	}
	return nil, firstErr
}

// resolve returns at least one address, in the order in which to try them.
func (a *addresses) resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	lookup := a.lookup
	if lookup == nil {
		lookup = net.DefaultResolver.LookupNetIP
	}
	all, err := lookup(ctx, "ip", name)
	if err != nil {
		return nil, err
	}
	for i := range all {
		all[i] = all[i].Unmap()
	}
	a.update(name, func(h *host) {
		maps.DeleteFunc(h.demoted, func(ip netip.Addr, _ int) bool { return !slices.Contains(all, ip) })
		slices.SortStableFunc(all, func(x, y netip.Addr) int { return h.demoted[x] - h.demoted[y] })
	})
	return all, nil
}

func (a *addresses) hasDemoted(name string) (has bool) {
	a.update(name, func(h *host) { has = len(h.demoted) > 0 })
	return has
}

// demoteLast puts the address of each host's latest connection behind its others.
func (a *addresses) demoteLast() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, h := range a.hosts {
		if h.last.IsValid() {
			a.demoteLocked(h, h.last)
		}
	}
}

func (a *addresses) demoteLocked(h *host, ip netip.Addr) {
	a.demotions++
	h.demoted[ip] = a.demotions
}

// update calls change with the lock held.
func (a *addresses) update(name string, change func(*host)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.hosts == nil {
		a.hosts = map[string]*host{}
	}
	if a.hosts[name] == nil {
		a.hosts[name] = &host{demoted: map[netip.Addr]int{}}
	}
	change(a.hosts[name])
}
