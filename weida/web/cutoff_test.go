//go:build unix

package web

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/test/relay"
	"github.com/weir-agent/weir/weida"
)

// forward relays the connections of front to address until cut.
func forward(t *testing.T, front net.Listener, address string) (cut func()) {
	streams := &relay.Streams{Network: front.Addr().Network(), Server: address}
	go streams.Serve(front)
	cut = func() {
		front.Close()
		streams.Cut()
	}
	t.Cleanup(cut)
	return cut
}

// The sockets of a killed sender reach their end, but its message does not. A broker that took the
// stump for the message would store it, and drop the resend as a duplicate.
func TestAKilledSendersMessageIsIncomplete(t *testing.T) {
	for name, bind := range map[string]func(*testing.T, *weida.Listener) (address string, cut func()){
		"Unix socket": func(t *testing.T, l *weida.Listener) (string, func()) {
			dir := must(os.MkdirTemp("", "weida")) // a socket's path must be short
			t.Cleanup(func() { os.RemoveAll(dir) })
			front, back := filepath.Join(dir, "front"), filepath.Join(dir, "back")
			must(l.BindUnix(back))
			return weida.SchemeUnix + "://" + url.PathEscape(front), forward(t, must(net.Listen("unix", front)), back)
		},
		"WebSocket": func(t *testing.T, l *weida.Listener) (string, func()) {
			id, front := must(weida.GenerateIdentity()), must(net.Listen("tcp", "127.0.0.1:0"))
			back := must(Bind(l, "127.0.0.1:0", weida.ServerTLS{Identity: id}, Options{}))
			address := "web://" + id.Fingerprint().String() + "@" + front.Addr().String()
			return address, forward(t, front, back.Addr().String())
		},
	} {
		t.Run(name, func(t *testing.T) {
			listener := newRuntime(t, weida.Options{}).Listener()
			puller := must(listener.Puller("/p"))
			address, cut := bind(t, listener)
			pusher := newRuntime(t, weida.Options{}).Pusher(weida.ClientTLS{})
			if err := pusher.Connect(t.Context(), address+"/p"); err != nil {
				t.Fatal(err)
			}
			out := must(pusher.Open(context.Background(), weida.Meta{}))
			defer out.Cancel()
			must(out.Write([]byte("the first half")))
			in := must(puller.Recv(t.Context()))
			cut()
			if body, err := in.Collect(100); err == nil || errors.Is(err, io.EOF) {
				t.Errorf("got %q, %v, want an error other than io.EOF", body, err)
			}
		})
	}
}
