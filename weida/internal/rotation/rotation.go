// Package rotation lets repeated dials of one host name begin with different IP addresses. A server that is full or
// frozen still accepts TCP connections, so a dialler that always began with the same address would never leave it.
package rotation

import (
	"context"
	"net/netip"
	"slices"
)

type turnKey struct{}

// WithTurn returns the context for a dial after that many earlier ones.
func WithTurn(ctx context.Context, turn int) context.Context {
	return context.WithValue(ctx, turnKey{}, turn)
}

// Order returns addrs in the order for the dial of ctx. The first dial follows the resolver. Later ones sort the
// addresses, because a resolver may rotate them too.
func Order(ctx context.Context, addrs []netip.Addr) []netip.Addr {
	turn, _ := ctx.Value(turnKey{}).(int)
	if turn <= 0 || len(addrs) == 0 {
		return addrs
	}
	sorted := slices.SortedFunc(slices.Values(addrs), netip.Addr.Compare)
	first := turn % len(sorted)
	return slices.Concat(sorted[first:], sorted[:first])
}
