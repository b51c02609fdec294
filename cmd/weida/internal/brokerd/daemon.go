package brokerd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/system/durabledir"
	"github.com/weir-agent/weir/internal/system/filesystem"
	"github.com/weir-agent/weir/internal/system/freebind"
	"github.com/weir-agent/weir/internal/system/ownfiles"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
	"github.com/weir-agent/weir/weida/deadlink"
	"github.com/weir-agent/weir/weida/peers"
)

// drainTimeout is how long shutdown waits for written data to reach the peers.
const drainTimeout = time.Second

// A queue's log may exceed twice its live data by 1/slackShare of max_disk_bytes, up to maxSlack,
// so that compaction starts well before the log is full.
const (
	slackShare = 4
	maxSlack   = 64 << 20
)

// wholeDisk is a limit on a log that no disk reaches.
const wholeDisk = 1 << 60

// daemon is a running standalone broker.
type daemon struct {
	config  Config
	log     *slog.Logger
	runtime *weida.Runtime
	listen  *weida.Listener
	stores  []broker.Store
	broker  *broker.Broker
	admin   admin
	server  *httpadmin.Server
	urls    []string // client URLs, one per queue and listen address
}

// Run runs a broker until ctx is canceled. Once ready, it writes the address of each queue to out,
// one per line. On shutdown it confirms messages that are being stored, waits up to the shutdown
// timeout for deliveries to settle, and closes the stores.
func Run(ctx context.Context, c Config, out io.Writer, log *slog.Logger) (err error) {
	defer func() {
		err = filesystem.CurrentSandbox().Explain(c.ownFiles().ExplainDenied(err), c.ownFiles().Dirs()...)
	}()
	freebind.Warn(log, slices.Concat(c.Broker.Listen, c.Web.addresses(), []string{c.Admin.Listen})...)
	c.tightenDataDir(log)
	c.Admin.AnyHost = []string{"/metrics", "/healthz", "/readyz"} // monitors use whatever name they know
	if c.access == nil {
		if c.access, err = newAccess(&c, log); err != nil {
			return err
		}
	}
	if c.Cluster.Name != "" {
		return runNode(ctx, c, out, log)
	}
	defer limitHeap(c.heapLimit())()
	d := &daemon{config: c, log: log}
	defer func() { err = errors.Join(err, d.close()) }()
	if err := d.open(); err != nil {
		return err
	}
	serving, stopServing := context.WithCancel(context.Background())
	defer stopServing()
	serveErr := make(chan error, 1)
	go func() { serveErr <- d.broker.Serve(serving) }()
	adminErr := make(chan error, 1)
	go func() { adminErr <- d.server.Serve() }()
	d.admin.sockets.add(serving, log, d.server.Listeners()...)
	go d.admin.sockets.run(serving, log)
	// Bind last, so that clients never reach a partly started broker.
	if err := d.bind(serving); err != nil {
		stopServing()
		return errors.Join(err, <-serveErr)
	}
	stopConnectors := d.startConnectors(ctx)
	defer stopConnectors()
	d.admin.ready.Store(true)
	for _, url := range d.urls {
		if _, err := fmt.Fprintln(out, url); err != nil {
			stopServing()
			return errors.Join(err, <-serveErr)
		}
	}
	notify := service.NewNotifier()
	notifyState := func(state string) {
		if err := notify.Send(state); err != nil {
			log.Warn("could not notify the service manager", "state", state, "error", err)
		}
	}
	service.ReleaseStartPages()
	notifyState("READY=1")
	isAlive := func() bool {
		d.admin.queues()
		return true
	}
	go notify.Watchdog(serving, isAlive,
		func(err error) { log.Warn("could not send a watchdog ping to the service manager", "error", err) })
	log.Info("serving", "queues", len(c.Queues), "listen", strings.Join(d.addresses(), " "), "admin",
		cmp.Or(d.server.Addr(), c.Admin.Socket))
	select {
	case <-ctx.Done():
	case err := <-adminErr: // the admin listener failed
		stopServing()
		return errors.Join(err, <-serveErr)
	case err := <-serveErr:
		return errors.Join(errors.New("all queues have stopped"), err)
	}
	d.admin.ready.Store(false)
	notifyState("STOPPING=1")
	log.Info("stopping")
	for path, r := range d.broker.Retire(c.Broker.ShutdownTimeout) {
		log.Info("retired", "queue", path, "settled", r.Settled, "unsettled", r.Unsettled, "requeued", r.Requeued)
	}
	stopConnectors()
	// Flush the replies and close the links before releasing the paths.
	_, err = d.runtime.Drain(drainTimeout)
	stopServing()
	return errors.Join(err, <-serveErr)
}

// tightenDataDir repairs the modes of the broker's files.
func (c *Config) tightenDataDir(log *slog.Logger) {
	ownfiles.Tighten(log, "broker.data_dir", c.ownFiles())
	filesystem.Warn(log, "broker.data_dir", c.Broker.DataDir)
}

func (c *Config) ownFiles() ownfiles.Set {
	own := ownfiles.Set{
		DataDir: c.Broker.DataDir, Locked: []string{c.Admin.Socket},
		IdentityDirs: []string{filepath.Join(c.Broker.DataDir, "identity")},
	}
	own.Patterns = append(ownfiles.LogPatterns("queues/*/"), "queues/", "queues/*/", "cluster.lock", "cluster/",
		"cluster/jetstream/...")
	for i := range c.Connectors {
		own.Patterns = append(own.Patterns, "connector-"+c.Connectors[i].Name)
	}
	if c.Broker.Socket != noSocket {
		own.Locked = append(own.Locked, c.Broker.Socket)
	}
	return own
}

// open opens the data directory, the queues and the admin listeners.
func (d *daemon) open() error {
	c := &d.config
	if err := durabledir.MkdirAll(filepath.Join(c.Broker.DataDir, "queues")); err != nil {
		return err
	}
	var err error
	if d.runtime, err = weida.NewRuntime(weida.Options{
		Limits: c.Broker.limits(), LinkMemory: int(c.Broker.LinkMemory),
		MaxConnections: c.Broker.MaxConnections, MaxConnectionsPerPeer: c.Broker.MaxConnectionsPerPeer,
		Offered:      c.offer(),
		Capabilities: []uint64{broker.BatchCapability, broker.OrderedBatchCapability},
		Log:          deadlink.OnlyStalls(d.log),
	}); err != nil {
		return err
	}
	c.access.guard(d.runtime)
	d.listen = d.runtime.Listener()
	if !c.Broker.WaitForQueues {
		d.listen.OnUnknownSubscription(func(path string, c *weida.Consumer) {
			c.Refuse(fmt.Sprintf("there is no queue %q", path))
		})
	}
	options := broker.Options{Log: d.log, MaxQueues: len(c.Queues), MaxAdmitting: c.Broker.maxAdmitting()}
	options.PeerName = c.access.table.Name
	for i := range c.Queues {
		q := &c.Queues[i]
		store, err := d.store(q)
		if err != nil {
			return fmt.Errorf("queue %s: %w", q.Path, service.InUse(err, "broker", c.Broker.DataDir))
		}
		d.stores = append(d.stores, store)
		publish := c.orConnector(q.Path, c.access.allow(peers.Publish, q.Path))
		consume := c.orConnector(q.Path, c.access.allow(peers.Consume, q.Path))
		options.Queues = append(options.Queues, broker.QueueOptions{
			Path: q.Path, Store: store, DeadLetter: q.DeadLetter, Publish: publish, Consume: consume,
			ReportsOwnStalls: c.orConnector(q.Path, func(weida.PeerIdentity) bool { return false }),
			Config: broker.Config{
				Bytes: cmp.Or(int(q.MaxBytes), math.MaxInt), MaxUnsettled: q.MaxUnsettled,
				MaxAttempts: uint64(q.MaxAttempts), Window: q.KnownIDs,
				RetryDelay: q.RetryDelay, MaxRetryDelay: q.MaxRetryDelay, SettleTimeout: q.SettleTimeout,
			},
		})
	}
	if err := d.warnUnconfigured(); err != nil {
		return err
	}
	if d.broker, err = broker.New(d.listen, options); err != nil {
		return err
	}
	if err := d.openConnectors(); err != nil {
		return err
	}
	d.admin.broker = d.broker
	d.server, err = httpadmin.New(c.Admin, d.admin.routes, d.log)
	return err
}

// offer returns the guarantees that hold for every queue, which are those of the weakest.
func (c *Config) offer() weida.Guarantees {
	weakest := weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed}
	for _, q := range c.Queues {
		switch {
		case q.Durability == Memory:
			return weida.Guarantees{Acknowledgement: weida.AckAccepted}
		case q.Durability == Written:
			weakest.Durability = weida.Written
		}
	}
	return weakest
}

func (d *daemon) store(q *Queue) (broker.Store, error) {
	if q.Durability == Memory {
		return new(broker.Memory), nil
	}
	dir := filepath.Join(d.config.Broker.DataDir, "queues", q.dirName())
	free := d.config.Broker.MinFreeBytes
	if free == 0 {
		free = -1 // no minimum
	}
	disk := cmp.Or(q.MaxDiskBytes, wholeDisk)
	o := wabstore.Options{
		Window: q.KnownIDs, SlackBytes: min(maxSlack, disk/slackShare),
		Log: wab.Options{MaxBytes: disk, MinFreeBytes: free, GrowSegments: true, Observer: d.observer(q.Path)},
	}
	if q.Durability == Written {
		o.Durability = record.Buffered
	}
	store, err := wabstore.Open(dir, o)
	return store, service.Foreign("broker.data_dir", err)
}

// warnUnconfigured warns about logs on disk whose queue is no longer configured or is now
// memory-only. They may hold confirmed messages that will not be delivered.
func (d *daemon) warnUnconfigured() error {
	dirs, err := os.ReadDir(filepath.Join(d.config.Broker.DataDir, "queues"))
	if err != nil {
		return err
	}
	for _, f := range dirs {
		configured := slices.ContainsFunc(d.config.Queues,
			func(q Queue) bool { return q.Durability != Memory && q.dirName() == f.Name() })
		if !configured {
			d.log.Warn(
				"a queue on disk is not being served: its messages are kept until it is configured "+
					"again", "folder", filepath.Join("queues", f.Name()))
		}
	}
	return nil
}

// observer logs failures, recoveries and damage in a queue's log.
func (d *daemon) observer(path string) wab.Observer {
	log := d.log.With("queue", path)
	return wab.Observer{
		Failed:    func(_ int, step string, err error) { log.Error("the log failed", "step", step, "error", err) },
		Recovered: func(_ int, step string) { log.Info("the log has recovered", "step", step) },
		Damaged:   func(_ int, damage segfile.Damage) { log.Error("damaged bytes in the log", "damage", damage) },
	}
}

// bind starts accepting peers.
func (d *daemon) bind(ctx context.Context) error {
	bases, err := d.config.bind(ctx, d.listen, &d.admin.sockets, d.log)
	for _, base := range bases {
		for _, path := range d.broker.Paths() {
			d.urls = append(d.urls, base+path)
		}
	}
	return err
}

// identity opens the broker's key.
func (c *Config) identity() (*weida.IdentityDir, error) {
	dir, err := weida.OpenIdentityDir(filepath.Join(c.Broker.DataDir, "identity"))
	return dir, service.Foreign("broker.data_dir", err)
}

// bind binds l to the configured addresses. It returns a base URL for each, to which a queue's path
// is appended.
func (c *Config) bind(ctx context.Context, l *weida.Listener, sockets *socketWatch, log *slog.Logger,
) (bases []string, err error) {
	var overWeb []string
	if c.onNetwork() {
		identity, err := c.identity()
		if err != nil {
			return nil, err
		}
		current, err := identity.Current()
		if err != nil {
			return nil, err
		}
		conf := weida.ServerTLS{Identity: identity}
		if !c.Trust.Anybody { // which admits clients without a key too
			conf.Gate = c.access.table
		}
		if overWeb, err = c.Web.bind(l, conf, current.Fingerprint(), log); err != nil {
			return nil, err
		}
		for _, addr := range c.Broker.Listen {
			b, err := l.BindQUIC(addr, conf)
			if err != nil {
				return nil, fmt.Errorf("broker.listen: %s: %w", addr, err)
			}
			bases = append(bases, fmt.Sprintf("weida://%v@%s", current.Fingerprint(), dialable(b.Addr())))
		}
	}
	if c.Broker.Socket != noSocket {
		if err := sockets.bind(ctx, log, l, c.Broker.Socket); err != nil {
			return nil, fmt.Errorf("broker.socket: %w", err)
		}
		local := unixsocket.Dialable(c.Broker.Socket)
		socket := weida.Address{Carrier: weida.OverUnix, Local: local, Path: "/"}.String()
		bases = append(bases, strings.TrimSuffix(socket, "/"))
	}
	return append(bases, overWeb...), nil
}

// dialable formats addr for use from another machine, replacing a wildcard IP with the host name.
func dialable(addr net.Addr) string {
	at, err := netip.ParseAddrPort(addr.String())
	if err != nil || !at.Addr().IsUnspecified() {
		return addr.String()
	}
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	return net.JoinHostPort(host, fmt.Sprint(at.Port()))
}

func (d *daemon) addresses() []string {
	all := slices.Concat(d.config.Broker.Listen, d.config.Web.addresses())
	if d.config.Broker.Socket != noSocket {
		all = append(all, d.config.Broker.Socket)
	}
	return all
}

// close closes everything that is open, starting with the connections and ending with the stores.
func (d *daemon) close() error {
	var errs []error
	if d.runtime != nil {
		errs = append(errs, d.runtime.Shutdown())
	}
	if d.server != nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		// A long poll may still be open. It ends when the process exits.
		if err := d.server.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
			errs = append(errs, err)
		}
	}
	for _, s := range d.stores {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}
