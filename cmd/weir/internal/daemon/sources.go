package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/histogram"
	"github.com/weir-agent/weir/internal/opening"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/sources/filesource"
	"github.com/weir-agent/weir/sources/httpsource"
	"github.com/weir-agent/weir/sources/tlssource"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// intake holds the enabled sources. They append to the first shard, which
// preserves the order of their records.
type intake struct {
	all       []sources.Source
	files     *filesource.Source // nil if none is followed
	hubs      []hub
	unlimited *slog.Logger // for a hub's refused keys, which it limits by key
	fileLost  func()       // counts a followed file that went away
	lowSpace  func() bool  // see filesource.Options

	// Hubs need these.
	data       vfs.FS
	downstream downstream

	certificates certificates

	// entrances starts with the socket's.
	entrances  []*entrance
	storeTimes *histogram.Histogram // of requests, per record
	tls        *tlssource.Source    // nil if disabled
	cancel     context.CancelFunc   // stops the sources; nil before run
	wg         sync.WaitGroup       // goroutines started by run
}

// open opens the sources. Clients can connect once it returns, and are served once run is called.
func (i *intake) open(cfg config.Config, numbers config.Numbers, into *wab.Log, log *slog.Logger) error {
	i.certificates.watch(cfg.CertificateFiles())
	to := into.Writable()[0]
	i.addEntrance(config.Socket, config.Socket, log).listen = cfg.Socket.Path
	var files []filesource.Input
	for _, in := range cfg.AllSources() {
		routes := cfg.RoutesOf(&in)
		route := func(path string) sources.Log {
			for _, r := range routes {
				if r.Has(path) {
					return sources.Tagged(to, record.Source(numbers.Of(r)))
				}
			}
			return nil
		}
		var err error
		switch in.Type {
		case config.FileSource:
			if routes[0].Form == opening.LineText {
				in.File.Format = filesource.FormatJSON
			}
			files = append(files, filesource.Input{Name: in.Name, Options: in.File, Log: route("")})
		case config.WeidaSource:
			err = i.openHub(in, into, route, log)
		default:
			err = i.openServer(in, route, log)
		}
		if err != nil {
			return err
		}
	}
	return i.followFiles(cfg, files, log)
}

// openServer opens a source that takes requests.
func (i *intake) openServer(in config.Source, route func(path string) sources.Log, log *slog.Logger) (err error) {
	e, o := i.addEntrance(in.Name, in.Type, log), in.Server()
	o.Name, o.Route, o.Refused, o.Stored = in.Name, route, e.refusedRequest, i.stored
	if in.Type == config.OTLPSource {
		e.requests, err = httpsource.NewOTLP(in.OTLP, nil)
	} else {
		e.requests, err = httpsource.New(in.HTTP, nil)
	}
	if err != nil {
		return err
	}
	i.all, e.listen = append(i.all, e.requests), e.requests.Addr().String()
	if len(in.OTLP.Listen) > 1 && in.Type == config.OTLPSource {
		e.listen += " " + strings.Join(in.OTLP.Listen[1:], " ")
	}
	log.Info("accepting "+strings.ToUpper(in.Type)+" requests", "listen", e.listen, "source", in.Name)
	return nil
}

func (i *intake) addEntrance(name, kind string, log *slog.Logger) *entrance {
	e := &entrance{name: name, kind: kind, log: log, counted: map[string]uint64{}}
	i.entrances = append(i.entrances, e)
	return e
}

// timeLike starts measuring the time to store requests, with the buckets of the producers' times.
func (i *intake) timeLike(producers histogram.Times) {
	var bounds []time.Duration
	for _, b := range producers.Buckets[:len(producers.Buckets)-1] {
		bounds = append(bounds, b.UpTo)
	}
	i.storeTimes = histogram.New(bounds...)
}

func (i *intake) stored(records int, took time.Duration) { i.storeTimes.Add(took, uint64(records)) }

// openTLS opens the TLS listener, which hands remote producers to the ingest server.
func (i *intake) openTLS(opts tlssource.Options, to tlssource.Server, log *slog.Logger) error {
	if opts.Listen == "" {
		return nil
	}
	e := i.addEntrance("tls", "tls", log)
	s, err := tlssource.New(opts, to, func(peer string, err error) {
		log.Warn("rejected a remote producer", "peer", peer, "error", err)
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) { // a health check only connects
			e.note("listener.tls: "+err.Error(), false, time.Now())
		}
	})
	if err != nil {
		return err
	}
	i.all, i.tls, e.listen = append(i.all, s), s, s.Addr().String()
	log.Info("accepting pushes over TLS", "listen", s.Addr().String())
	return nil
}

// describe adds the sources to st, which has the producers' numbers.
func (i *intake) describe(st *admin.Status) {
	st.FileSource = i.fileStatus()
	st.Hubs = i.hubStates()
	st.ExpiringCertificates = i.expiringCertificates(time.Now())
	socket := i.entrances[0]
	socket.observe(st.Producers.RefusedPeer, "a producer runs as a user that socket.peer_uids does not allow", false)
	socket.observe(st.Producers.RefusedLimit, "there are more producers than socket.max_connections allows", true)
	for _, e := range i.entrances {
		s := e.status(time.Now())
		if st.Sources = append(st.Sources, s); s.Type == "http" && st.HTTPSource == nil {
			st.HTTPSource = &s.HTTPSource
		}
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
