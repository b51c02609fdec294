package load

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// HostileCounts counts the actions of hostile peers.
type HostileCounts struct {
	Trickled     atomic.Int64 // bytes sent one at a time
	FalseLengths atomic.Int64 // headers that announce 16 MiB that never follow
	Garbage      atomic.Int64 // connections that sent random bytes
	Partial      atomic.Int64 // connections closed mid-frame
	Refused      atomic.Int64 // failed connection attempts
}

const (
	trickleEvery = 250 * time.Millisecond
	churnEvery   = 2 * time.Millisecond
)

// Hostile runs hostile peers until ctx is done. Slow peers hold connections open and trickle bytes,
// half of them after a header that announces 16 MiB. Other peers connect, send garbage or a partial
// frame, and disconnect.
func Hostile(ctx context.Context, socket string, slowPeers int, n *HostileCounts) {
	var wg sync.WaitGroup
	for i := range slowPeers {
		wg.Go(func() { trickle(ctx, socket, i, n) })
	}
	wg.Go(func() { churn(ctx, socket, n) })
	wg.Wait()
}

// trickle sends a frame one byte at a time, and reconnects when the daemon closes the connection.
func trickle(ctx context.Context, socket string, i int, n *HostileCounts) {
	push := frame.Append(nil, frame.Push, record.Durable, make([]byte, 1000))
	if i%2 == 0 {
		push = falseLengthFrame()
	}
	tick := time.NewTicker(trickleEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		nc, err := net.Dial("unix", socket)
		if err != nil {
			n.Refused.Add(1)
			if !wait(ctx, tick) {
				return
			}
			continue
		}
		at := 0
		if i%2 == 0 {
			n.FalseLengths.Add(1)
			at = 16
			_, err = nc.Write(push[:at])
		}
		for ; err == nil && at < len(push) && wait(ctx, tick); at++ {
			_, err = nc.Write(push[at : at+1])
			n.Trickled.Add(1)
		}
		nc.Close()
	}
}

func wait(ctx context.Context, tick *time.Ticker) bool {
	select {
	case <-tick.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// falseLengthFrame returns a short frame with a valid header that announces 16 MiB.
func falseLengthFrame() []byte {
	b := frame.Append(nil, frame.Push, record.Durable, make([]byte, 1000))
	binary.LittleEndian.PutUint32(b[8:], record.MaxBytes)
	binary.LittleEndian.PutUint32(b[12:], frame.UpdateChecksum(0, b[:12]))
	return b
}

// churn opens short-lived connections that send garbage or partial frames.
func churn(ctx context.Context, socket string, n *HostileCounts) {
	tick := time.NewTicker(churnEvery)
	defer tick.Stop()
	rng := rand.New(rand.NewPCG(1, 2))
	noise := make([]byte, 4096)
	push := frame.Append(nil, frame.Push, record.Durable, make([]byte, 1000))
	for wait(ctx, tick) {
		nc, err := net.Dial("unix", socket)
		if err != nil {
			n.Refused.Add(1)
			continue
		}
		if rng.IntN(2) == 0 {
			for i := range noise {
				noise[i] = byte(rng.Uint32())
			}
			_, _ = nc.Write(noise) // the daemon may hang up first
			n.Garbage.Add(1)
		} else {
			_, _ = nc.Write(push[:rng.IntN(len(push))]) // likewise
			n.Partial.Add(1)
		}
		nc.Close()
	}
}
