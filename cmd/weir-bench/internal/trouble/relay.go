package trouble

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/launch"
)

const (
	brokerConfig = "[broker]\ndata_dir = '@DIR'\nlisten = ['127.0.0.1:0']\n[admin]\nlisten = ''\n" +
		"[trust]\nanybody = true\n[[queue]]\npath = '/records'\n"
	// queuedPackets is about a second of the slow link.
	queuedPackets = 12
)

// slowRelay is a broker behind a link that passes slowLink bytes a second towards it.
type slowRelay struct {
	url    string // of the queue, through the link
	sent   atomic.Int64
	broker *launch.Process
	front  net.PacketConn
	back   net.Conn
}

func startSlowBroker(ctx context.Context, dir, binary string) (r *slowRelay, err error) {
	config := filepath.Join(dir, "broker.toml")
	text := strings.Replace(brokerConfig, "@DIR", filepath.Join(dir, "broker"), 1)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	r = new(slowRelay)
	if r.broker, r.url, err = proc.StartBroker(ctx, nil, io.Discard, binary, config); err != nil {
		return nil, err
	}
	_, address, _ := strings.Cut(strings.TrimSuffix(r.url, "/records"), "@")
	if !strings.HasPrefix(r.url, "weida:") {
		err = errors.New("trouble: the broker printed no address")
	} else if r.back, err = net.Dial("udp", address); err == nil {
		r.front, err = net.ListenPacket("udp", "127.0.0.1:0")
	}
	if err != nil {
		r.broker.End(os.Kill)
		return nil, err
	}
	r.url = strings.Replace(r.url, address, r.front.LocalAddr().String(), 1)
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
