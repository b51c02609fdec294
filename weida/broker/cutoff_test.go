//go:build unix

package broker_test

import (
	"context"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// On a socket, a producer that is killed in the middle of a message seems to have finished it. Stored
// under its id, the stump would make the resend a duplicate.
func TestAMessageCutOffOnASocketIsNotQueued(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "weida") // a socket's path must be short
	must(err)
	defer os.RemoveAll(dir)
	rt, err := weida.NewRuntime(weida.Options{})
	must(err)
	defer rt.Shutdown()
	server, socket := rt.Listener(), filepath.Join(dir, "s")
	_, err = server.BindUnix(socket)
	must(err)
	b, err := broker.New(server, broker.Options{Queues: []broker.QueueOptions{{Path: "/q"}}})
	must(err)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error)
	go func() { served <- b.Serve(ctx) }()
	defer func() { cancel(); <-served }()

	producer := rt.Requester(weida.ClientTLS{})
	must(producer.Connect(ctx, weida.SchemeUnix+"://"+url.PathEscape(socket)+"/q"))
	for _, sent := range []string{"", "who", "whole"} {
		w, reply, err := producer.Open(ctx, weida.Meta{ContentLen: 5})
		must(err)
		if sent != "" {
			_, err = w.Write([]byte(sent))
			must(err)
		}
		_, err = w.Finish()
		must(err)
		confirm, err := reply.Recv()
		if (err == nil) != (sent == "whole") {
			t.Errorf("%q of 5 bytes: got %v, want only the whole message confirmed", sent, err)
		}
		if err == nil {
			must(confirm.Close())
		}
	}
}
