package weidasource

import (
	"net"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
)

func TestOnlyLiveLinksOnOneNetworkShareAKey(t *testing.T) {
	links := []weida.ConnectionStats{
		{Remote: &net.UDPAddr{Port: 1}, Since: time.Unix(1, 0)},
		{Remote: &net.UDPAddr{Port: 2}, Since: time.Unix(2, 0)},
		{Remote: &net.TCPAddr{Port: 3}, Since: time.Unix(2, 0)},
	}
	var k sharedKeys
	k.find(links)
	links[1].Transport.ReceivedBytes++
	links[2].Transport.ReceivedBytes++
	if got := k.find(links); len(got) != 0 {
		t.Errorf("an edge that has restarted: %v", got)
	}
	links[0].Transport.ReceivedBytes++
	if got := k.find(links)[weida.PeerIdentity{}]; len(got) != 2 {
		t.Errorf("two clones: %v", got)
	}
}
