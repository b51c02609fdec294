package trouble

import (
	"context"
	"net"
	"os"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/relay"
)

// slowRelay is a broker behind a link that passes slowLink bytes a second towards it.
type slowRelay struct {
	relay.Link
	url    string // of the queue, through the link
	broker *proc.Broker
	front  *net.UDPConn
}

func startSlowBroker(ctx context.Context, dir, binary string) (r *slowRelay, err error) {
	r = &slowRelay{Link: relay.Link{Rate: slowLink}}
	r.broker, err = proc.StartDefaultBroker(ctx, binary, dir)
	if err != nil {
		return nil, err
	}
	r.front, err = net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		r.broker.End(os.Kill)
		return nil, err
	}
	r.url = r.broker.URLAt(r.front.LocalAddr().String(), "/q")
	go r.UDP(r.front, r.broker.Address())
	return r, nil
}

func (r *slowRelay) close() {
	r.broker.End(os.Kill)
	_ = r.front.Close() // only to end the relay
}
