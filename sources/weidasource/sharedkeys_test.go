package weidasource

import (
	"net"
	"testing"
	"testing/synctest"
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

func TestARedialSharesNoKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		links := []weida.ConnectionStats{
			{Remote: &net.UDPAddr{Port: 1}, Since: time.Now().Add(-time.Hour)},
			{Remote: &net.UDPAddr{Port: 2}, Since: time.Now()},
		}
		var k sharedKeys
		for second := range 30 {
			if second < 4 { // a slow hub is still reading the old link's packets
				links[0].Transport.ReceivedBytes++
			}
			links[1].Transport.ReceivedBytes++
			if got := k.find(links); len(got) != 0 {
				t.Fatalf("after %d s: %v", second, got)
			}
			time.Sleep(time.Second)
		}
	})
}
