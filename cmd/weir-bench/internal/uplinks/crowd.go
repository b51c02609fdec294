package uplinks

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/weida"
)

const (
	// Each edge of a crowd keeps crowdInFlight batches of crowdRecords in flight, and has crowdBatches in all.
	crowdInFlight = 4
	crowdRecords  = 1000
	crowdBatches  = 256
	crowdBackoff  = time.Second
)

type batch struct {
	meta weida.Meta
	body []byte
}

// Crowd has that many edges send to one hub for a time, each with its own key and socket. It returns the hub's
// usage, and the batches that each edge got confirmed, in ascending order. The batches are compressed
// beforehand, so that the hub is the slower side although all share one machine. cores limits the hub, unless it is 0.
func (r *Rig) Crowd(ctx context.Context, edges int, cores float64, duration time.Duration) (
	s report.Sample, shares []int64, err error,
) {
	hub, err := r.weir("hub", launch.HubSettings("127.0.0.1:0")+discard)
	if err != nil {
		return s, nil, err
	}
	url, err := hub.URL()
	if err != nil {
		return s, nil, err
	}
	links := make([]*weida.Requester, edges)
	for i := range links {
		rt, err := weida.NewRuntime(weida.Options{Limits: weida.Limits{KeepAlive: 10 * time.Second}})
		if err != nil {
			return s, nil, err
		}
		defer func() { go rt.Shutdown() }() // one after another, they would take long
		id, err := weida.GenerateIdentity()
		if err != nil {
			return s, nil, err
		}
		links[i] = rt.Requester(weida.ClientTLS{Identity: id})
		if err := links[i].Connect(ctx, url); err != nil {
			return s, nil, err
		}
	}
	backlog := encodeBacklog()
	ctx, cancel := context.WithTimeout(ctx, duration)
	defer cancel()
	shares = make([]int64, edges)
	began := time.Now()
	var sending sync.WaitGroup
	if cores > 0 {
		sending.Go(func() { err = proc.Throttle(ctx, hub.PID(), cores) })
	}
	for i, link := range links {
		window := new(uplink.Window)
		window.Resize(uplink.Share(1, false)) // the sink sends one batch at a time until its first confirm
		for part := range slices.Chunk(backlog, crowdBatches/crowdInFlight) {
			sending.Go(func() { atomic.AddInt64(&shares[i], send(ctx, link, window, part)) })
		}
	}
	sending.Wait()
	s.Elapsed = time.Since(began)
	s.Latency = load.NewHistogram()
	for _, n := range shares {
		s.Records += n * crowdRecords
	}
	usage := r.usage()
	s.CPU = usage.CPU
	s.PeakRSS = usage.PeakRSS
	slices.Sort(shares)
	return s, shares, err
}

func encodeBacklog() (backlog []batch) {
	head := &uplink.Head{Segment: "shard_00/seg_00000001-0123456789abcdef.wab.sealed"}
	var records []uplink.Record
	for i, event := range accessLog(crowdBatches * crowdRecords) {
		records = append(records, uplink.Record{Head: head, Index: uint64(i + 1), Payload: event})
	}
	var codec uplink.Codec
	for some := range slices.Chunk(records, crowdRecords) {
		header, body := codec.Encode(some)
		mark := weida.Extension{Key: uplink.BatchExtension, Value: header.String()}
		backlog = append(backlog, batch{weida.Meta{ContentLen: uint64(len(body)), Extensions: []weida.Extension{mark}}, body})
	}
	return backlog
}

// send sends batches one after another until ctx is done, as the sink does, and returns how many were confirmed.
func send(ctx context.Context, link *weida.Requester, window *uplink.Window, batches []batch) (confirmed int64) {
	for ctx.Err() == nil && int(confirmed) < len(batches) {
		if retry := window.Enter(); retry != nil {
			<-retry
			continue
		}
		share := uplink.Share(1, false)
		confirm, err := link.Request(ctx, batches[confirmed].meta, batches[confirmed].body)
		if err == nil {
			share, _ = confirm.Meta().Extension(uplink.BatchExtension)
			_, err = confirm.Collect(0)
		}
		window.Resize(share)
		window.Leave()
		if err == nil {
			confirmed++
			continue
		}
		select {
		case <-time.After(rand.N(2 * crowdBackoff)):
		case <-ctx.Done():
		}
	}
	return confirmed
}
