package weida_test

import (
	"context"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/web"
)

func TestReconnectingReachesAnotherServerOfTheName(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs a second loopback address")
	}
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := weida.GenerateIdentity()
	ok(err)
	server, err := weida.NewRuntime(weida.Options{})
	ok(err)
	defer server.Shutdown()
	_, port, _ := net.SplitHostPort(testaddr.Reserve(t))
	ips := []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2")}
	var urls []string
	for _, ip := range ips {
		udp, err := server.Listener().BindQUIC(ip.String()+":"+port, weida.ServerTLS{Identity: key})
		ok(err)
		tcp, err := web.Bind(server.Listener(), ip.String()+":"+port, weida.ServerTLS{Identity: key}, web.Options{})
		ok(err)
		urls = []string{udp.URL("/x"), tcp.URL("/x")}
	}
	for _, url := range urls {
		url = strings.Replace(url, "127.0.0.2", "localhost", 1)
		client, err := weida.NewRuntime(weida.Options{
			DialWeb: web.Dial, ConnectAttemptTimeout: time.Minute,
			Resolver: func(context.Context, string) ([]netip.Addr, error) { return ips, nil },
		})
		ok(err)
		defer client.Shutdown()
		r := client.Requester(weida.ClientTLS{})
		reached := map[string]bool{}
		for range ips {
			ok(r.Connect(t.Context(), url))
			for _, link := range client.Connections() {
				reached[link.Remote.String()] = true
			}
			ok(r.Disconnect(url))
		}
		if len(reached) != len(ips) {
			t.Errorf("%s reached only %v", url, reached)
		}
	}
}
