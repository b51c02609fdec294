package broker

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/transport/quictransport"
	"github.com/weir-agent/weir/weida/wire"
)

var (
	greedyPeers = flag.Int("peers", 50, "number of peers in TestGreedyPeers")
	greedyWay   = flag.Int("way", 0, "the way, 1 to 5, that all peers in TestGreedyPeers take; 0 mixes them")
)

// peakMiB returns the most resident memory that a process has had.
func peakMiB(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Skip("/proc is missing: cannot measure the broker's memory")
	}
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)[1]))
	if err != nil {
		t.Fatal(err)
	}
	return kib >> 10
}

// Admitted peers use up their streams and windows in five ways, and never finish anything. The broker's
// memory stays bounded, and it serves an honest client meanwhile and afterwards.
func TestGreedyPeers(t *testing.T) {
	testtier.Full(t)
	_, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
	p, urls := weidatest.Broker(t, file, 1)
	address, err := url.Parse(urls[0])
	if err != nil {
		t.Fatal(err)
	}
	to, err := net.ResolveUDPAddr("udp", address.Host)
	if err != nil {
		t.Fatal(err)
	}
	dialler, err := quictransport.NewDialler(nil, quictransport.Config{
		NoReceipts: true, KeepAlive: 5 * time.Second, SilenceTimeout: -1, HandshakeTimeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	data, err := wire.AppendData(nil, &wire.Data{Endpoint: wire.Some("/q")}, wire.DefaultMaxHeaderBytes)
	if err != nil {
		t.Fatal(err)
	}
	header := append([]byte{0x57, 0x01, 0x7f, 0xff}, make([]byte, 16000)...) // of 16,383 bytes
	ways := [][]byte{header, header[:5], data, append(data, make([]byte, 256<<10)...), nil}
	if *greedyWay > 0 {
		ways = ways[*greedyWay-1 : *greedyWay]
	}
	var links []transport.Link
	var work sync.WaitGroup
	defer func() {
		for _, l := range links {
			l.Close(transport.CodeNoError, "")
		}
		work.Wait()
		_ = dialler.Close()
		_ = dialler.Wait(context.Background())
	}()
	for range *greedyPeers {
		l, err := dialler.Dial(t.Context(), to, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		links = append(links, l)
		hello, _ := wire.AppendHello(nil, &wire.Hello{
			Versions: []uint64{wire.Version}, MaxHeaderBytes: wire.DefaultMaxHeaderBytes,
		})
		s, err := l.OpenUni(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		_, _ = s.Write(hello) // a failure closes the link
		_ = s.CloseWrite()
	}
	idle := peakMiB(t, p.PID())
	var busy atomic.Int64
	for i, l := range links {
		busy.Add(1)
		work.Go(func() {
			defer busy.Add(-1)
			useUp(l, ways[i%len(ways)])
		})
	}
	rounds, slowest := 0, time.Duration(0)
	for last := false; !last; rounds++ {
		last = busy.Load() == 0
		message, began := "x", time.Now()
		if last {
			message = strings.Repeat("x", 1<<20)
		}
		// On a starved machine, a handshake can time out behind the others' packets.
		weidatest.Run(t, strings.NewReader(message), "request", urls[0], "--framing", "raw", "--wait", "1m").
			Want(t, 0, "", "")
		if t.Failed() {
			return
		}
		weidatest.Run(t, nil, "sub", urls[1], "--queue", "--count", "1").Want(t, 0, message+"\n", "")
		slowest = max(slowest, time.Since(began))
	}
	open := 0
	for _, l := range links {
		if l.Err() == nil {
			open++
		}
	}
	peak := peakMiB(t, p.PID())
	t.Logf("%d peers, %d left open: %d MiB idle, %d MiB at most; %d honest messages, the slowest in %v", len(links),
		open, idle, peak, rounds, slowest)
	if peak > 256 || open == len(links) {
		t.Errorf("the broker used %d MiB and kept %d links, want 256 MiB at most and some closed", peak, open)
	}
}

// useUp writes part to as many streams as l allows, until it is blocked or closed. If part is nil, it
// writes to the last stream of each kind only, which opens all of them.
func useUp(l transport.Link, part []byte) {
	const patience = 2 * time.Second
	var kinds sync.WaitGroup
	defer kinds.Wait()
	for limit, open := range map[int]func(context.Context) (transport.SendStream, error){
		quictransport.DefaultMaxUniStreams: l.OpenUni,
		quictransport.DefaultMaxBidiStreams: func(ctx context.Context) (transport.SendStream, error) {
			s, _, err := l.OpenBi(ctx)
			return s, err
		},
	} {
		kinds.Go(func() {
			var last transport.SendStream
			for range limit {
				ctx, cancel := context.WithTimeout(context.Background(), patience)
				s, err := open(ctx)
				if cancel(); err != nil {
					break
				}
				if last = s; part != nil {
					blocked := time.AfterFunc(patience, func() { s.Reset(transport.CodeCanceled) })
					_, err = s.Write(part)
					if blocked.Stop(); err != nil {
						return
					}
				}
			}
			if part == nil && last != nil {
				_, _ = last.Write([]byte{0x57}) // the link may be closed
			}
		})
	}
}
