package uplinks

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/weida/queue"
)

const (
	noiseBytes = 800
	// consumerPause makes a consumer take about 50 messages a second.
	consumerPause = 20 * time.Millisecond
)

// noise returns lines that do not compress, so that the bytes on the wire can be compared with those stored.
func noise(lines int) []byte {
	text := make([]byte, lines*(noiseBytes+1))
	_, _ = rand.NewChaCha8([32]byte{}).Read(text) // it always succeeds
	text = bytes.ReplaceAll(text, []byte("\n"), []byte("x"))
	for i := noiseBytes; i < len(text); i += noiseBytes + 1 {
		text[i-1] = 'x' // a carriage return would be dropped
		text[i] = '\n'
	}
	return text
}

// AtSlowQueue returns the bytes that an edge uploads for each byte that a full queue stores, while its consumer is slow.
func (r *Rig) AtSlowQueue(ctx context.Context, period time.Duration) (s report.Sample, ratio float64, err error) {
	const queueLimit, queueRecords = "max_bytes = '1MiB'\n", 1000
	broker, err := r.start(launch.NewBroker(r.Weida, filepath.Join(r.Dir, "broker"), "127.0.0.1:0", queueLimit))
	if err != nil {
		return s, 0, err
	}
	url, err := broker.URL()
	if err != nil {
		return s, 0, err
	}
	edge, link, err := r.relayedEdge(url)
	if err != nil {
		return s, 0, err
	}
	if _, err := edge.Run(noise(5*queueRecords+int(period/consumerPause)), "push", "--batch", "1000"); err != nil {
		return s, 0, err
	}
	consumer, err := queue.DialConsumer(ctx, queue.ConsumerOptions{}, url)
	if err != nil {
		return s, 0, err
	}
	defer consumer.Close()
	var consumed atomic.Int64
	go func() {
		for m, err := range consumer.Messages(ctx) {
			if err == nil {
				m.Ack()
				consumed.Add(1)
				time.Sleep(consumerPause)
			}
		}
	}()
	beat.Sleep(ctx, max(time.Second, period/4)) // the queue fills
	link.Sent.Store(0)
	consumed.Store(0)
	before := r.usage()
	beat.Sleep(ctx, period)
	s.Records = consumed.Load() // as many are stored, because the queue stays full
	s.Elapsed = period
	s.Latency = load.NewHistogram()
	s.CPU = r.usage().CPU - before.CPU
	return s, float64(link.Sent.Load()) / float64(max(1, s.Records)*noiseBytes), ctx.Err()
}

// BesideFullHub returns the bytes that an edge uploads to a full hub and to a healthy one, with a steady input.
func (r *Rig) BesideFullHub(ctx context.Context, period time.Duration) (
	s report.Sample, toFull, toHealthy int64, err error,
) {
	const hubLimit, hubRecords, recordsEach = "max_bytes = '4MiB'\n", 6000, 10
	full, err := r.weir("full", hubLimit+launch.HubSettings("127.0.0.1:0")+discard)
	if err != nil {
		return s, 0, 0, err
	}
	if _, err := full.Run(nil, "drain", "pause"); err != nil {
		return s, 0, 0, err
	}
	if _, err := full.Run(noise(hubRecords), "push", "--batch", "10"); err == nil {
		return s, 0, 0, errors.New("the hub has taken every record, so it is not full")
	}
	healthy, err := r.weir("healthy", launch.HubSettings("127.0.0.1:0")+discard)
	if err != nil {
		return s, 0, 0, err
	}
	fullURL, fullErr := full.URL()
	healthyURL, healthyErr := healthy.URL()
	if err := errors.Join(fullErr, healthyErr); err != nil {
		return s, 0, 0, err
	}
	fullURL, fullLink, fullErr := r.relayed(fullURL)
	healthyURL, healthyLink, healthyErr := r.relayed(healthyURL)
	if err := errors.Join(fullErr, healthyErr); err != nil {
		return s, 0, 0, err
	}
	edge, err := r.weir("edge", launch.EdgeSettings(fullURL+","+healthyURL))
	if err != nil {
		return s, 0, 0, err
	}
	began := time.Now()
	pushes, err := pushFor(ctx, edge, noise(recordsEach), period)
	if err == nil {
		err = await(ctx, edge, launch.Status.Settled)
	}
	s.Records = int64(pushes * recordsEach)
	s.Elapsed = time.Since(began)
	s.Latency = load.NewHistogram()
	return s, fullLink.Sent.Load(), healthyLink.Sent.Load(), err
}

// pushFor pushes lines about five times a second, and at least once.
func pushFor(ctx context.Context, edge *launch.Node, lines []byte, period time.Duration) (pushes int, err error) {
	const interval = 200 * time.Millisecond
	for end := time.Now().Add(period); pushes == 0 || time.Now().Before(end); pushes++ {
		next := time.Now().Add(interval)
		if _, err := edge.Run(lines, "push", "--batch", "1000"); err != nil {
			return pushes, err
		}
		if !beat.Sleep(ctx, min(time.Until(next), time.Until(end))) {
			return pushes, ctx.Err()
		}
	}
	return pushes, nil
}
