package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/streams"
)

// publishBytes is the payload size of published messages.
const publishBytes = 64

// carrier is a transport and the server's address on it.
type carrier struct{ name, address string }

func carriers(a streams.Addresses) []carrier {
	return []carrier{{"in-process", a.Inproc}, {"unix", a.Unix}, {"quic", a.Weida}, {"websocket", a.Web}}
}

// patterns takes one sample of each pattern over each carrier, all in this process.
func patterns(ctx context.Context, c *common, rep *report.Report, subscribers []int) (err error) {
	s, err := streams.Serve(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for _, via := range carriers(s.Addresses) {
		for _, size := range []struct {
			name  string
			bytes int
		}{{"1 KiB", 1 << 10}, {"1 MiB", 1 << 20}} {
			err := c.sample(rep, fmt.Sprintf("request of %s, %s", size.name, via.name), 0, func() (load.Result, error) {
				return withCarrier(s, via, func(d streams.Dialler) (load.Result, error) {
					return streams.Request(ctx, d, size.bytes, c.duration)
				})
			})
			if err != nil {
				return err
			}
			err = c.sample(rep, fmt.Sprintf("push of %s, %s", size.name, via.name), 0, func() (load.Result, error) {
				return withCarrier(s, via, func(d streams.Dialler) (load.Result, error) {
					return s.PushRead(ctx, d, size.bytes, c.duration)
				})
			})
			if err != nil {
				return err
			}
		}
		for _, n := range subscribers {
			err := c.sample(rep, fmt.Sprintf("publish to %d, copies of 64 B, %s", n, via.name), n,
				func() (load.Result, error) {
					return s.Publish(ctx, via.address, n, publishBytes, c.duration)
				})
			if err != nil {
				return err
			}
		}
	}
	for _, n := range subscribers {
		err := c.sample(rep, fmt.Sprintf("streams of 64 B to %d connections, bare quic", n), n,
			func() (load.Result, error) {
				return s.FanOut(ctx, n, publishBytes, c.duration)
			})
		if err != nil {
			return err
		}
	}
	return c.matching(rep)
}

// withCarrier calls run with a dialler for the given carrier.
func withCarrier(s *streams.Server, via carrier, run func(d streams.Dialler) (load.Result, error),
) (load.Result, error) {
	d, err := streams.NewLocalWeida(s.Addresses, via.address)
	if err != nil {
		return load.Result{}, err
	}
	r, err := run(d)
	return r, errors.Join(err, d.Close())
}

// sample runs one case and records this process's CPU time and peak RSS.
func (c *common) sample(rep *report.Report, name string, sharers int, run func() (load.Result, error)) error {
	if !c.wants(name) {
		return nil
	}
	debug.FreeOSMemory()
	peak := watchRSS([]int{os.Getpid()})
	s, err := withUsage(os.Getpid(), run)
	rss, rssErr := peak()
	if err = errors.Join(err, rssErr); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	s.PeakRSS, s.Sharers = rss, sharers
	rep.Add(name, s)
	return nil
}

// matching benchmarks topic filters.
func (c *common) matching(rep *report.Report) error {
	const topic = "px.eur.spot"
	for _, filter := range []string{"px.eur.spot", "px.*.spot", "px.#", ""} {
		err := c.sample(rep, fmt.Sprintf("filter %q on a topic of 3 segments", filter), 0, func() (load.Result, error) {
			return streams.Match(filter, topic, c.duration), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
