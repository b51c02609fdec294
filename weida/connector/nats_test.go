package connector

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida/internal/foreign"
)

// faultyLookup replaces the request that Send makes after the server has reported a duplicate.
type faultyLookup struct {
	jetstream.JetStream
	lookup func(context.Context) (jetstream.Stream, error)
}

func (f faultyLookup) Stream(ctx context.Context, _ string) (jetstream.Stream, error) {
	return f.lookup(ctx)
}

func TestNATSReusedIDWhenTheReadFails(t *testing.T) {
	testtier.Full(t)
	server := natstest.Start(t, `no_auth_user: all
authorization { users: [
	{user: all, password: p}
	{user: writer, password: p, permissions: {publish: {deny: "$JS.API.>"}}}
] }`)
	admin := natstest.Connect(t, server.URL())
	for name, want := range map[string]struct {
		err    error
		stored uint64
	}{
		"readable":   {nil, 2},
		"unanswered": {nil, 2},
		"closed":     {nats.ErrConnectionClosed, 1},
		"canceled":   {context.Canceled, 1},
		"leaderless": {foreign.ErrBusy, 1},
		"gone":       {nil, 1},
		"denied":     {nil, 1},
		"disabled":   {nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			natstest.AddStream(t, admin, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
			user := "all"
			if name == "denied" {
				user = "writer"
			}
			address, err := ParseAddress(fmt.Sprintf("nats://%s@%s/%s", user, server.Address, name), &Login{Password: "p"})
			if err != nil {
				t.Fatal(err)
			}
			remote, err := Open(t.Context(), address, name)
			if err != nil {
				t.Fatal(err)
			}
			defer remote.Close()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r := remote.(*natsRemote)
			js := r.js
			r.js = faultyLookup{js, func(ctx context.Context) (jetstream.Stream, error) {
				switch name {
				case "unanswered":
					return nil, context.DeadlineExceeded
				case "closed":
					r.conn.Close()
				case "canceled":
					cancel()
				case "leaderless":
					return nil, &jetstream.APIError{Code: 503, ErrorCode: 10008}
				case "disabled":
					return nil, jetstream.ErrJetStreamNotEnabledForAccount
				case "gone":
					if _, err := r.conn.RequestWithContext(ctx, "$JS.API.STREAM.PURGE.gone", nil); err != nil {
						t.Error(err)
					}
				case "denied": // the flush waits for the denial, in place of the client's long timeout
					if err := errors.Join(r.conn.Publish("$JS.API.STREAM.INFO.denied", nil), r.conn.Flush()); err != nil {
						t.Error(err)
					}
					short, stop := context.WithTimeout(ctx, time.Millisecond)
					defer stop()
					ctx = short
				}
				return js.Stream(ctx, name)
			}}

			if err := r.Send(ctx, &Message{ID: [32]byte{1}, Body: []byte("a")}); err != nil {
				t.Fatal(err)
			}
			err = r.Send(ctx, &Message{ID: [32]byte{1}, Body: []byte("b")})
			stored := natstest.Info(t, admin, name).State.LastSeq
			if !errors.Is(err, want.err) || stored != want.stored {
				t.Errorf("got %v and %d stored, want %v and %d", err, stored, want.err, want.stored)
			}
		})
	}
}
