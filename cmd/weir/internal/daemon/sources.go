package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/httpsource"
	"github.com/weir-agent/weir/sources/tlssource"
	"github.com/weir-agent/weir/wab"
)

// intake holds the enabled sources. The HTTP and file sources append to the first shard, which
// preserves the order of their records.
type intake struct {
	all    []sources.Source
	http   *httpsource.Source // nil if disabled
	tls    *tlssource.Source  // nil if disabled
	cancel context.CancelFunc // stops the sources; nil before run
	wg     sync.WaitGroup     // goroutines started by run
}

// open opens the sources. Clients can connect once it returns, and are served once run is called.
func (i *intake) open(cfg config.Source, to *wab.Shard, log *slog.Logger) error {
	if cfg.HTTP.Listen != "" {
		s, err := httpsource.New(cfg.HTTP, sources.Named(to, "http"))
		if err != nil {
			return err
		}
		i.all, i.http = append(i.all, s), s
		log.Info("accepting HTTP requests", "listen", s.Addr().String())
	}
	if len(cfg.File.Paths) > 0 {
		cfg.File.Observer = filesource.Observer{
			Failed: func(err error) { log.Warn("cannot follow files; retrying", "error", err) },
			Gone: func(path string, offset int64) {
				log.Warn("a file was removed or compressed while weir was not running; any lines added since it was "+
					"last read are skipped", "file", path, "read_until", offset)
			},
		}
		s, err := filesource.New(cfg.File, sources.Named(to, "file"))
		if err != nil {
			return err
		}
		i.all = append(i.all, s)
		log.Info("following files", "paths", fmt.Sprint(cfg.File.Paths))
	}
	return nil
}

// openTLS opens the TLS listener, which hands remote producers to the ingest server.
func (i *intake) openTLS(opts tlssource.Options, to tlssource.Server, log *slog.Logger) error {
	if opts.Listen == "" {
		return nil
	}
	s, err := tlssource.New(opts, to, func(peer string, err error) {
		log.Warn("rejected a remote producer", "peer", peer, "error", err)
	})
	if err != nil {
		return err
	}
	i.all, i.tls = append(i.all, s), s
	log.Info("accepting pushes over TLS", "listen", s.Addr().String())
	return nil
}

// status returns the HTTP source's statistics, or nil if it is disabled.
func (i *intake) status() *admin.HTTPSource {
	if i.http == nil {
		return nil
	}
	s := i.http.Stats()
	return &admin.HTTPSource{
		Listen: i.http.Addr().String(), Connections: s.Open, Stored: s.Stored, Refused: s.Refused, Failed: s.Failed,
		Busy: s.Busy, MemoryBytes: s.MemoryBytes,
	}
}

// run starts the sources, which run until ctx is done or stop is called. Each sends its result to
// ended.
func (i *intake) run(ctx context.Context, ended chan<- error) {
	ctx, i.cancel = context.WithCancel(ctx)
	for _, s := range i.all {
		i.wg.Go(func() { ended <- s.Run(ctx) })
	}
}

// stop stops the sources and waits until they have stored and acknowledged what they have read, or
// until limit is done.
func (i *intake) stop(limit context.Context) error {
	i.cancel()
	done := make(chan struct{})
	go func() {
		i.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-limit.Done():
		return errors.Join(fmt.Errorf("stop the sources: %w", limit.Err()), i.close())
	}
}

// close closes the sources.
func (i *intake) close() error {
	var errs []error
	for _, s := range i.all {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
