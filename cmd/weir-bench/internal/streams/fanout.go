package streams

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/weida/transport"
)

// FanOut writes messages of the given size to n bare QUIC connections in turn for duration, with
// one stream per copy. Result.Records counts the copies received.
func (s *Server) FanOut(ctx context.Context, n, bytes int, duration time.Duration) (r load.Result, err error) {
	d, err := NewBare(s.Addresses.Bare, false)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	var reading sync.WaitGroup
	var received, sent atomic.Int64
	accepted := make(chan transport.Link, n)
	s.bare.fanOut.Store(&accepted)
	defer s.bare.fanOut.Store(nil)
	var clients []Client
	var links []transport.Link
	for range n {
		c, err := d.Dial(ctx)
		if err != nil {
			return r, err
		}
		clients, links = append(clients, c), append(links, <-accepted)
		reading.Go(func() {
			for {
				in, err := c.(*bareClient).link.AcceptUni(ctx)
				if err != nil {
					return
				}
				if _, err := io.Copy(io.Discard, in); err == nil {
					received.Add(1)
				}
			}
		})
	}
	body := make([]byte, bytes)
	began := time.Now()
	for err == nil && time.Since(began) < duration {
		for _, link := range links {
			w, openErr := link.OpenUni(ctx)
			if err = openErr; err == nil {
				_, err = w.Write(body)
			}
			if err == nil {
				err = w.CloseWrite()
			}
			sent.Add(1)
		}
	}
	for err == nil && received.Load() < sent.Load() && time.Since(began) < duration+settleTimeout {
		time.Sleep(settlePause)
	}
	r = load.Result{Records: received.Load(), Elapsed: time.Since(began), Latency: load.NewHistogram()}
	for _, c := range clients {
		err = errors.Join(err, c.Close())
	}
	reading.Wait()
	return r, err
}
