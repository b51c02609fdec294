package streams

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/web"
	"github.com/weir-agent/weir/weida/wire"
)

// Request sends echo requests of the given size, one at a time, for duration. Large requests are
// written while the reply is being read, because no carrier can buffer them whole.
func Request(ctx context.Context, d Dialler, bytes int, duration time.Duration) (load.Result, error) {
	c, err := d.Dial(ctx)
	if err != nil {
		return load.Result{}, err
	}
	body, reply := make([]byte, bytes), make([]byte, bytes)
	r, err := load.Repeat(ctx, duration, func() error {
		x, err := c.Open(ctx, int64(bytes), false)
		if err != nil {
			return err
		}
		if bytes <= chunk {
			return exchange(x, body, reply)
		}
		written := make(chan error, 1)
		go func() {
			_, err := x.Write(body)
			written <- errors.Join(err, x.CloseRequest())
		}()
		return errors.Join(readReply(x, reply), <-written)
	})
	return r, errors.Join(err, c.Close())
}

// settlePause is the polling interval while waiting for receivers.
const settlePause = 100 * time.Microsecond

// PushRead sends messages of the given size to s for duration, then waits until s has read them
// all. The elapsed time includes the wait. It does not use receipts, because on local carriers they
// do not show that a message was read.
func (s *Server) PushRead(ctx context.Context, d Dialler, bytes int, duration time.Duration) (load.Result, error) {
	c, err := d.Dial(ctx)
	if err != nil {
		return load.Result{}, err
	}
	body := make([]byte, bytes)
	before := s.weida.pulled.Load()
	sent := int64(0)
	r, err := load.Repeat(ctx, duration, func() error {
		err := c.Push(ctx, body)
		if err == nil {
			sent++
		}
		return err
	})
	began := time.Now()
	for err == nil && s.weida.pulled.Load()-before < sent {
		if time.Since(began) > settleTimeout {
			err = fmt.Errorf("streams: %d of %d messages were read", s.weida.pulled.Load()-before, sent)
		}
		time.Sleep(settlePause)
	}
	r.Elapsed += time.Since(began)
	return r, errors.Join(err, c.Close())
}

const (
	// maxLag is how many messages the slowest subscriber may fall behind. It keeps full queues from
	// dropping copies.
	maxLag = 128
	// lagCheckEvery is the number of messages between lag checks.
	lagCheckEvery = 64
)

// subscribers is a set of subscribers that count the messages they receive.
type subscribers struct {
	runtime  *weida.Runtime
	received []atomic.Int64
	reading  sync.WaitGroup
}

// subscribe connects n subscribers.
func (s *Server) subscribe(ctx context.Context, address string, n, bytes int) (*subscribers, error) {
	rt, err := weida.NewRuntime(weida.Options{Buses: s.weida.buses, DialWeb: web.Dial})
	if err != nil {
		return nil, err
	}
	all := &subscribers{runtime: rt, received: make([]atomic.Int64, n)}
	for i := range n {
		sub := rt.Subscriber(weida.ClientTLS{})
		if err := errors.Join(sub.Subscribe("bench.*"), sub.Connect(ctx, address+publishPath)); err != nil {
			return nil, errors.Join(err, all.close())
		}
		all.reading.Go(func() { count(sub, bytes, &all.received[i]) })
	}
	for s.weida.publish.Subscribers() < n {
		time.Sleep(settlePause)
	}
	return all, nil
}

func (a *subscribers) close() error {
	err := a.runtime.Shutdown()
	a.reading.Wait()
	return err
}

// count counts the copies that a subscriber reads until it is closed.
func count(sub *weida.Subscriber, bytes int, received *atomic.Int64) {
	for {
		in, err := sub.Recv(context.Background())
		if err != nil {
			return
		}
		if _, err := in.Collect(bytes); err == nil {
			received.Add(1)
		}
	}
}

// least returns the minimum and the sum of the subscribers' counts.
func (a *subscribers) least() (least, sum int64) {
	least = a.received[0].Load()
	for i := range a.received {
		n := a.received[i].Load()
		least, sum = min(least, n), sum+n
	}
	return least, sum
}

// Publish publishes messages of the given size to n subscribers for duration. In the result,
// Records counts received copies and Failed counts dropped ones. Latency covers one publish,
// including any wait for the slowest subscriber.
func (s *Server) Publish(ctx context.Context, address string, n, bytes int, duration time.Duration) (load.Result,
	error,
) {
	all, err := s.subscribe(ctx, address, n, bytes)
	if err != nil {
		return load.Result{}, err
	}
	p := s.weida.publish
	before := p.Dropped().Total()
	dropped := func() int64 { return int64(p.Dropped().Total() - before) }
	body := make([]byte, bytes)
	published := int64(0)
	r, err := load.Repeat(ctx, duration, func() error {
		for published%lagCheckEvery == 0 {
			least, sum := all.least()
			behind := published - least
			if lost := dropped(); lost > 0 { // drops are not counted per subscriber, so use the mean lag
				behind = (published*int64(n) - sum - lost) / int64(n)
			}
			if behind <= maxLag || ctx.Err() != nil {
				break
			}
			time.Sleep(settlePause)
		}
		published++
		_, err := p.Publish(weida.Meta{Topic: "bench.topic"}, body)
		return errors.Join(err, ctx.Err())
	})
	began := time.Now()
	for err == nil && time.Since(began) < settleTimeout {
		if _, r.Records = all.least(); r.Records+dropped() >= published*int64(n) {
			break
		}
		time.Sleep(settlePause)
	}
	r.Elapsed += time.Since(began)
	r.Failed = dropped()
	err = errors.Join(err, all.close())
	for p.Subscribers() > 0 && err == nil { // leave no subscribers for the next benchmark
		time.Sleep(settlePause)
	}
	return r, err
}

// matches is the number of matches per timing sample.
const matches = 1024

// Match matches a topic against a filter for duration.
func Match(filter, topic string, duration time.Duration) load.Result {
	// A match is too fast for the resolution of load.NewHistogram.
	r := load.Result{Latency: hdrhistogram.New(1, int64(time.Millisecond), 3)}
	began := time.Now()
	selected := 0
	for last := began; last.Sub(began) < duration; {
		for range matches {
			if wire.Match(filter, topic) {
				selected++
			}
		}
		now := time.Now()
		_ = r.Latency.RecordValue(int64(now.Sub(last)) / matches) // fails only above a millisecond
		last = now
	}
	r.Elapsed, r.Records = time.Since(began), int64(selected)
	return r
}
