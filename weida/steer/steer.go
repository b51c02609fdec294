// Package steer lets a caller in this module choose the link for a weida request, in place of the endpoint's rotation,
// and delay the redials of a lost link.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package steer

import "context"

// Link is a connection that can take new requests.
type Link struct {
	// URL is the address that was passed to Connect.
	URL string
	// ID is comparable, and tells this connection from earlier and later ones to that address.
	ID any
}

// Func returns the index of the link to use, or the error for the call that opens the request. up has at least one
// link: the endpoint waits for that as usual. A Func is called again if the link that it chose has just been lost.
type Func func(up []Link) (int, error)

type key struct{}

// With returns a context for requests whose link is chosen by choose.
func With(ctx context.Context, choose Func) context.Context {
	return context.WithValue(ctx, key{}, choose)
}

// Of returns the Func of ctx, or nil.
func Of(ctx context.Context) Func {
	choose, _ := ctx.Value(key{}).(Func)
	return choose
}
