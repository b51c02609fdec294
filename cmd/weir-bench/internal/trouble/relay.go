package trouble

import (
	"context"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// queuedPackets is about a second of the slow link.
const queuedPackets = 12

// slowRelay is a broker behind a link that passes slowLink bytes a second towards it.
type slowRelay struct {
	url    string // of the queue, through the link
	sent   atomic.Int64
	broker *proc.Broker
	front  net.PacketConn
	back   net.Conn
}

func startSlowBroker(ctx context.Context, dir, binary string) (r *slowRelay, err error) {
	r = new(slowRelay)
	r.broker, err = proc.StartDefaultBroker(ctx, binary, dir)
	if err != nil {
		return nil, err
	}
	r.back, err = net.Dial("udp", r.broker.Address())
	if err == nil {
		r.front, err = net.ListenPacket("udp", "127.0.0.1:0")
	}
	if err != nil {
		r.broker.End(os.Kill)
		return nil, err
	}
	r.url = r.broker.URLAt(r.front.LocalAddr().String(), "/q")
	go r.relay()
	return r, nil
}

func (r *slowRelay) close() {
	r.broker.End(os.Kill)
	_, _ = r.front.Close(), r.back.Close() // only to end relay
}

// relay passes packets until close. Those that cannot be passed are lost, as on any link.
func (r *slowRelay) relay() {
	var client atomic.Pointer[net.Addr]
	queue := make(chan []byte, queuedPackets)
	defer close(queue)
	go func() {
		for packet := range queue {
			time.Sleep(time.Duration(len(packet)) * time.Second / slowLink)
			_, _ = r.back.Write(packet)
		}
	}()
	go func() {
		packet := make([]byte, 1<<16)
		for n, err := r.back.Read(packet); err == nil; n, err = r.back.Read(packet) {
			_, _ = r.front.WriteTo(packet[:n], *client.Load())
		}
	}()
	for {
		packet := make([]byte, 1500)
		n, from, err := r.front.ReadFrom(packet)
		if err != nil {
			return
		}
		client.Store(&from)
		r.sent.Add(int64(n))
		select {
		case queue <- packet[:n]:
		default:
		}
	}
}
