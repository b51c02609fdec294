package weida

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

// Once the handler has run, no failure may be definite, or a retry would execute the request twice.
func TestHandledRequestsAreNotDefinite(t *testing.T) {
	backend := errors.Join(&OpError{Op: "reply", Target: "/stock", Err: &ReplyError{Code: CodeRejected}})
	for name, handle := range map[string]func(ctx context.Context, in *IncomingRequest) error{
		"the reply is interrupted": func(_ context.Context, in *IncomingRequest) error {
			out, err := in.Reply(context.Background(), Meta{})
			if err == nil {
				_, err = out.Write([]byte("half"))
			}
			out.Cancel()
			return err
		},
		"the reply is too long": func(ctx context.Context, in *IncomingRequest) error {
			return in.Respond(ctx, Meta{}, make([]byte, 2000))
		},
		"the reply could not be sent": func(context.Context, *IncomingRequest) error { return nil },
		"the reply context is canceled": func(_ context.Context, in *IncomingRequest) error {
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			_ = in.Respond(ctx, Meta{}, make([]byte, 100_000))
			return nil
		},
		"a backend refused": func(context.Context, *IncomingRequest) error {
			return fmt.Errorf("order: %w", backend)
		},
		"a reserved code": func(context.Context, *IncomingRequest) error { return &ReplyError{Code: 13} },
	} {
		t.Run(name, func(t *testing.T) {
			rig := newRig(t)
			s := rig.server(Options{})
			rep := must1(s.Replier("/do"))(t)
			go func() { _ = rep.Serve(t.Context(), handle) }() // until the test ends
			r := rig.runtime(Options{}).Requester(ClientTLS{})
			connect(t, r, s.url("/do"))
			reply, err := r.Request(t.Context(), Meta{}, []byte("once"))
			if err == nil {
				_, err = reply.Collect(1000)
			}
			if err == nil || IsDefinite(err) {
				t.Errorf("got %v, definite: %v", err, IsDefinite(err))
			}
		})
	}
}
