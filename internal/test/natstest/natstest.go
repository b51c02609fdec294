// Package natstest is for weir's own tests; programs use package sinktest instead. It runs real
// NATS servers, standalone or as a loopback cluster. They use JetStream with file storage and can
// be killed and restarted.
package natstest

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Server is one nats-server.
type Server struct {
	sinktest.Process
	// Address is the server's host:port. It is stable across restarts.
	Address string
	// Dir contains the server's configuration and storage.
	Dir string

	t testing.TB
}

// Start runs a server with JetStream. more is added to its configuration. A line that starts with
// "listen" overrides the address, and one that starts with "jetstream" overrides the storage.
func Start(t testing.TB, more string) *Server {
	t.Helper()
	s := newServer(t)
	s.Configure(more)
	s.Start(t)
	return s
}

func newServer(t testing.TB) *Server {
	t.Helper()
	binary := sinktest.Program(t, "nats-server", "go install github.com/nats-io/nats-server/v2@latest")
	s := &Server{t: t, Dir: t.TempDir(), Address: testaddr.Reserve(t)}
	s.Process = sinktest.Process{
		Command: func() *exec.Cmd { return exec.Command(binary, "-c", s.config()) },
		Log:     filepath.Join(s.Dir, "log"),
		Ready:   func() bool { return sinktest.Listens(s.Address) },
	}
	return s
}

func (s *Server) config() string { return filepath.Join(s.Dir, "nats.conf") }

// Configure writes the configuration, which takes effect on the next start.
func (s *Server) Configure(more string) {
	s.t.Helper()
	text := fmt.Sprintf("listen: %q\n", s.Address)
	if !strings.Contains("\n"+more, "\njetstream") {
		text += fmt.Sprintf("jetstream { store_dir: %q }\n", s.Dir)
	}
	sinktest.WriteFile(s.t, s.config(), text+more)
}

// URL is the address for clients.
func (s *Server) URL() string { return "nats://" + s.Address }

// Cluster runs n servers as one cluster. It does not wait for a leader; AddStream does.
func Cluster(t testing.TB, n int) []*Server {
	t.Helper()
	var all []*Server
	var routes []string
	for range n {
		all = append(all, newServer(t))
		routes = append(routes, testaddr.Reserve(t))
	}
	for i, s := range all {
		s.Configure(fmt.Sprintf("server_name: n%d\ncluster { name: c, listen: %q, routes: [ \"nats://%s\" ] }\n", i,
			routes[i], strings.Join(routes, `", "nats://`)))
		s.Start(t)
	}
	return all
}

// Connect returns a client that is closed when the test ends.
func Connect(t testing.TB, url string, opts ...nats.Option) jetstream.JetStream {
	t.Helper()
	conn, err := nats.Connect(url, append(opts, nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond),
		nats.RetryOnFailedConnect(true))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// AddStream creates or updates a stream.
func AddStream(t testing.TB, js jetstream.JetStream, c jetstream.StreamConfig) {
	t.Helper()
	c.Storage = jetstream.FileStorage
	await(t, func(ctx context.Context) error {
		_, err := js.CreateOrUpdateStream(ctx, c)
		return err
	})
}

// Info returns a stream's configuration and state.
func Info(t testing.TB, js jetstream.JetStream, name string) *jetstream.StreamInfo {
	t.Helper()
	var info *jetstream.StreamInfo
	await(t, func(ctx context.Context) error {
		s, err := js.Stream(ctx, name)
		if err == nil {
			info, err = s.Info(ctx)
		}
		return err
	})
	return info
}

// await retries request while the cluster has no leader.
func await(t testing.TB, request func(ctx context.Context) error) {
	t.Helper()
	deadline := time.Now().Add(sinktest.WaitTimeout)
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		err := request(ctx)
		cancel()
		if err == nil {
			return
		}
		if t.Context().Err() != nil || !isTransient(err) {
			t.Fatal(err)
		}
		if time.Now().After(deadline) {
			t.Fatalf("JetStream is still unavailable after %v: %v", sinktest.WaitTimeout, err)
		}
	}
}

// isTransient reports whether err is expected while a cluster has no leader.
func isTransient(err error) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.Code >= 500 || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) ||
		errors.Is(err, nats.ErrDisconnected)
}

// Messages returns every message in a stream, in order.
func Messages(t testing.TB, js jetstream.JetStream, stream string) (all []jetstream.Msg) {
	t.Helper()
	want := int(Info(t, js, stream).State.Msgs)
	await(t, func(ctx context.Context) error {
		all = nil // discard the results of a failed attempt
		last := uint64(0)
		c, err := js.OrderedConsumer(ctx, stream, jetstream.OrderedConsumerConfig{})
		if err != nil {
			return err
		}
		for len(all) < want {
			got, err := c.FetchNoWait(min(want-len(all), 1000))
			if err != nil {
				return err
			}
			before := len(all)
			for m := range got.Messages() {
				all = append(all, m)
				at, err := m.Metadata()
				if err != nil {
					t.Fatal(err)
				}
				if at.Sequence.Stream <= last {
					t.Fatalf("message %d of the stream was read after message %d", at.Sequence.Stream, last)
				}
				last = at.Sequence.Stream
			}
			if err := got.Error(); err != nil {
				return err
			}
			if len(all) == before && ctx.Err() != nil {
				return ctx.Err()
			}
		}
		return nil
	})
	return all
}

// Stored is like Messages, but returns only ids and payloads.
func Stored(t testing.TB, js jetstream.JetStream, stream string) (all []sinktest.Stored) {
	t.Helper()
	for _, m := range Messages(t, js, stream) {
		all = append(all, sinktest.Stored{ID: m.Headers().Get(jetstream.MsgIDHeader), Payload: string(m.Data())})
	}
	return all
}
