package setup

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"
)

func TestAChangeOfAddressTakesEachInTurn(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	_, port, _ := net.SplitHostPort(first.Addr().String())
	third, err := net.Listen("tcp", "127.0.0.3:"+port)
	if err != nil {
		t.Skip("there is only one loopback address: ", err)
	}
	defer third.Close()
	conns := NewConns(time.Minute)
	defer conns.Close()
	conns.addresses.lookup = func(context.Context, string, string) ([]netip.Addr, error) {
		refuses := netip.MustParseAddr("127.0.0.2")
		return []netip.Addr{netip.MustParseAddr("127.0.0.1"), refuses, netip.MustParseAddr("127.0.0.3")}, nil
	}
	for _, want := range []net.Listener{first, third, first, third} {
		for range 2 {
			conn, err := conns.Dial(t.Context(), "tcp4", "localhost:"+port)
			if err != nil || conn.RemoteAddr().String() != want.Addr().String() {
				t.Fatalf("want a connection to %s: %v", want.Addr(), err)
			}
		}
		conns.ChangeAddress()
	}
}
