// Package daemon wires together the log, the ingest server, the drains, the sinks and the admin
// server, and shuts them down in an order that loses nothing.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weir/internal/account"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/history"
	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/cmd/weir/internal/metrics"
	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/drain/fanout"
	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/durabledir"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/storage/userdir"
	"github.com/weir-agent/weir/internal/unixsocket"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Options configures a Daemon.
type Options struct {
	Config config.Config
	Log    *slog.Logger
	// Level is Log's level, which a reload may change. It is nil if the level is fixed.
	Level *slog.LevelVar
	// Reread loads the configuration for a reload. If it is nil, reloading is disabled.
	Reread func() (config.Config, error)
	// Version is shown in the status, and with Commit in the metrics.
	Version, Commit string
	// UnreadConfig points out a configuration file that was not read. The status shows it if no sink is chosen.
	UnreadConfig string
}

// Daemon is a weir instance. New acquires its resources, and Run serves and then releases them.
type Daemon struct {
	assumedRetention time.Duration // see keepRetainedRecords
	retainedLoss     retainedLoss
	erasing          sync.Mutex // held by erase

	log          *slog.Logger
	unlimited    *slog.Logger // not rate-limited, for lines that repeat on purpose
	level        *slog.LevelVar
	reread       func() (config.Config, error)
	started      time.Time
	version      string
	commit       string
	unreadConfig string
	notify       service.Notifier
	maxProducers int // limit on producer connections
	// The runtime's settings at startup.
	gogc        int
	memoryLimit int64

	mu   sync.Mutex
	cfg  config.Config     // guarded by mu
	keys inventory.Keyring // guarded by mu
	// unlocking holds the keys that were missing, until the dead letters are read again; guarded by mu.
	unlocking map[uint32]time.Time
	// See condition.Facts; guarded by mu.
	reloadError string
	needRestart []string

	wab        *wab.Log
	data       *vfs.Dir
	dirs       []*vfs.Dir          // used by the dead-letter stores and the status
	codec      *segment.Codec      // encodes the log and the dead letters
	routes     config.Numbers      // what the source of a record stands for
	records    *opening.Table      // one for all sinks, because it limits the memory of their conversions
	consumers  *fanout.Group       // the cursors other than the log's own
	deliveries []*delivery         // one per sink, in configuration order
	removed    []admin.LetterStore // of the sinks that are no longer configured
	holds      map[string]string   // why a sink delivers nothing, by its name; fixed at startup
	lost       <-chan error        // receives the error of a drain that exits unexpectedly
	trend      trend
	// stopMetrics flushes and stops the OTLP exporter. It is nil if there is none.
	stopMetrics func(context.Context) error
	ingest      *ingest.Server
	sources     intake.Intake
	admin       *httpadmin.Server
	quarantined quarantineCache
	refused     refusals
	turnedAway  refusals // the records and requests of senders, without the lines of tailed files
	limits      limits
	damage      account.Damage
	journal     condition.Journal
	replays     admin.Replays
	secrets     secretwatch.Watch

	reloads  chan reloadRequest
	reloaded chan struct{} // capacity 1; wakes tend
	stopping chan struct{} // closed when Run stops accepting reloads
}

// New checks the socket paths before changing anything, then opens the log, the sinks and the
// sockets. Clients can connect once New returns, and are served once Run is called.
func New(o Options) (*Daemon, error) {
	for _, path := range []string{o.Config.Socket.Path, o.Config.Admin.Socket} {
		if err := checkSocket(path); err != nil {
			return nil, err
		}
	}
	if err := makeDataDir(o.Config.WAB.Dir); err != nil {
		return nil, err
	}
	service.LogWarnings(o.Log, o.Config.Warnings)
	repairModes(&o.Config, o.Log)
	d := &Daemon{
		cfg: o.Config, log: slog.New(newLimiter(o.Log.Handler())), unlimited: o.Log, level: o.Level, reread: o.Reread,
		started: time.Now(), version: o.Version, commit: o.Commit, notify: service.NewNotifier(),
		unreadConfig: o.UnreadConfig,
		reloads:      make(chan reloadRequest), reloaded: make(chan struct{}, 1), stopping: make(chan struct{}),
		gogc: debug.SetGCPercent(-1), memoryLimit: debug.SetMemoryLimit(-1),
	}
	if err := d.reserveDescriptors(o.Config); err != nil {
		return nil, err
	}
	d.tune(o.Config)
	if err := d.open(o.Config); err != nil {
		return nil, errors.Join(err, d.release())
	}
	d.secrets.Set(o.Config.SecretFiles())
	warnOfClosedSocket(&o.Config, o.Log)
	return d, nil
}

func (d *Daemon) config() config.Config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cfg
}

// checkSocket returns an error if path is in use. It changes nothing.
func checkSocket(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || unixsocket.Activated(path) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("socket: %w", err)
	}
	if info.Mode().Type() != fs.ModeSocket {
		return fmt.Errorf("socket %s: the path exists and is not a socket: move it or choose another path",
			path)
	}
	conn, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return nil // a stale socket
	}
	conn.Close()
	return fmt.Errorf("socket %s: another daemon is already listening", path)
}

func makeDataDir(dir string) error {
	err := durabledir.Mkdir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("data directory: %w: create its parent, or choose another with --data-dir", err)
	}
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("data directory: %w: create it for user id %d (in a pod, set securityContext.fsGroup), or "+
			"choose another with --data-dir", err, os.Geteuid())
	}
	if err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

func (d *Daemon) open(cfg config.Config) error {
	keys, err := cfg.WAB.Keys()
	if err != nil {
		return err
	}
	d.keys = inventory.Keyring{Keys: keys, Encrypts: len(keys) > 0}
	if d.codec, err = cfg.WAB.CodecWith(keys); err != nil {
		return err
	}
	d.keepRetainedRecords(&cfg)
	d.findRetentionGaps(&cfg)
	former := storedCursors(cfg.WAB.Dir)
	deletes := d.predictDeletion(&cfg)
	if d.wab, err = wab.Open(cfg.WAB.Dir, d.wabOptions(cfg)); err != nil {
		return service.Foreign("wab.dir", service.InUse(err, "weir", cfg.WAB.Dir))
	}
	d.logDeletion(deletes)
	if d.data, err = d.keepOpen(userdir.OpenPrivate(cfg.WAB.Dir)); err != nil {
		return err
	}
	if d.trend.history, err = history.Open(d.data); err != nil {
		d.log.Warn("cannot load the chart history; starting with an empty one", "error", err)
	}
	plan, err := d.openRoutes(cfg)
	if err != nil {
		return err
	}
	if err := d.openDeliveries(plan, former); err != nil {
		return err
	}
	source := metrics.Source{
		Status: func() admin.Status { return d.Status(false) }, Sinks: cfg.LabelsSinks(), Commit: d.commit,
		Host:      cfg.Hostname,
		SyncTimes: d.syncTimes, AnswerTimes: d.answerTimes, DeliveryTimes: d.deliveryTimes,
	}
	if cfg.OTLP != "" {
		if d.stopMetrics, err = metrics.Push(context.Background(), cfg.OTLP, source, d.log); err != nil {
			return fmt.Errorf("admin.otlp_url: %w", err)
		}
	}
	api := admin.Options{
		Status: d.Status, History: d.trend.history, Metrics: metrics.Handler(source),
		Pause:        d.pause,
		Hold:         d.holdOf,
		EndLinger:    d.endLinger,
		ScanFiles:    d.sources.ScanFiles,
		Records:      d.records,
		SetAside:     d.setAside,
		Discard:      d.discard,
		Acknowledge:  d.acknowledge,
		StoreCursors: d.storeCursors,
		Seal:         d.seal,
		Reload:       d.Reload,
		Letters:      d.letters(),
		Replays:      &d.replays,
		Erase:        d.erase,
		Log:          d.wab,
		PreviewErase: func(until time.Time) (admin.Erasure, error) {
			return inventory.ErasureLoss(d.data, d.wab, until)
		},
	}
	cfg.Admin.AnyHost = []string{"/metrics", "/healthz", "/readyz"} // monitors use whatever name they know
	if d.admin, err = httpadmin.New(cfg.Admin, api.Handler, 0, d.log); err != nil {
		return err
	}
	if err := d.openSources(cfg); err != nil {
		return err
	}
	// Open the ingest socket last, so that its existence implies that the rest is up.
	var appenders []ingest.Appender
	for _, s := range d.wab.Writable() {
		appenders = append(appenders, s)
	}
	if d.ingest, err = ingest.New(d.ingestConfig(cfg), appenders); err != nil {
		return err
	}
	d.sources.TimeLike(d.answerTimes())
	return d.sources.OpenTLS(cfg.TLS, d.ingest)
}

// seal seals the active segment of every shard.
func (d *Daemon) seal() error {
	var errs []error
	for i, s := range d.wab.Writable() {
		err := s.Seal()
		if errors.Is(err, wab.ErrFull) || errors.Is(err, wab.ErrNoSpace) {
			err = fmt.Errorf("%w. Sealing needs room for the next segment; weir status says how to free some", err)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("shard %d: %w", i, err))
		}
	}
	return errors.Join(errs...)
}

// pause pauses or resumes delivery to the named sink, or to all sinks if the name is empty. It
// reports whether the sink exists.
func (d *Daemon) pause(sink string, yes bool) bool {
	found := false
	for _, v := range d.deliveries {
		if sink == "" || sink == v.name {
			v.pause(yes || d.holds[v.name] != "")
			found = true
		}
	}
	return found
}

// letters returns the dead letters of each sink, with those of removed sinks first.
func (d *Daemon) letters() []admin.LetterStore {
	all := slices.Clone(d.removed)
	for _, v := range d.deliveries {
		dropping := func(letters []record.Coordinate) error { return v.dropping(d.config().WAB.Dir, letters) }
		all = append(all, admin.LetterStore{Sink: v.name, Store: v.dead, Dropping: dropping})
	}
	return all
}

// keepOpen takes the result of opening the data directory or one in it, which is then closed with the daemon.
func (d *Daemon) keepOpen(dir *vfs.Dir, err error) (*vfs.Dir, error) {
	if err == nil {
		d.dirs = append(d.dirs, dir)
	}
	return dir, service.Foreign("wab.dir", err)
}

// Run serves until ctx is done, then shuts down in order: it stops accepting, replies to every
// frame it has read, syncs, lets in-flight deliveries finish and stores the cursor. Shutdown takes
// at most shutdown_timeout plus deliver_before_exit.
func (d *Daemon) Run(ctx context.Context) error {
	d.logStart()
	var left remains
	defer func() { d.logStopped(left) }()
	var canceledAt atomic.Pointer[time.Time] // when ctx was canceled
	defer context.AfterFunc(ctx, func() { now := time.Now(); canceledAt.Store(&now) })()
	watch, unwatch := context.WithCancel(context.WithoutCancel(ctx))
	var watched sync.WaitGroup
	for _, v := range d.deliveries {
		v.start()
		watched.Go(func() { v.outages.run(watch) })
	}
	watched.Go(func() { d.sample(watch) })
	defer func() {
		unwatch()
		watched.Wait()
	}()
	serveErrs := make(chan error, 2+d.sources.Len())
	go func() { serveErrs <- d.ingest.Serve(ctx) }()
	go func() { serveErrs <- d.admin.Serve() }()
	d.sources.Run(ctx, serveErrs)
	service.ReleaseStartPages()
	d.notifyState("READY=1")
	watchdogCtx, stopWatchdog := context.WithCancel(context.WithoutCancel(ctx))
	watchdogDone := make(chan struct{})
	go func() {
		defer close(watchdogDone)
		d.notify.Watchdog(watchdogCtx, func() { d.Status(true) },
			func(err error) { d.log.Warn("cannot ping the watchdog", "error", err) })
	}()
	stopChores, choresDone := d.startChores(ctx)
	err := d.serve(ctx, serveErrs)
	close(d.stopping)
	d.notifyState("STOPPING=1")
	timeout := d.config().ShutdownTimeout
	d.log.Info("stopping", "timeout", timeout)
	begun := time.Now()
	if at := canceledAt.Load(); at != nil {
		begun = *at // a reload in progress may have delayed the shutdown
	}
	exit := begun.Add(timeout)
	wait := d.config().DeliverBeforeExit
	delivers := wait > 0 && !errors.Is(err, errDrainLost)
	countsRest := d.config().FailIfUndelivered
	if delivers || countsRest {
		d.sources.FinishFiles()
	}
	err = errors.Join(err, d.stopIntake(exit))
	if delivers {
		from := time.Now()
		d.deliverRest(from.Add(wait), exit.Add(wait))
		exit = exit.Add(time.Since(from))
	} else if countsRest {
		d.awaitFiles(begun.Add(timeout / 2)) // a full log never takes the last lines, and closing needs time too
	}
	err = errors.Join(err, d.sources.StopFiles(exit))
	stopChores()
	limit, cancel := context.WithDeadline(context.WithoutCancel(ctx), exit)
	defer cancel()
	left, failed := d.stop(limit)
	err = errors.Join(err, failed)
	select { // a read may hang
	case <-choresDone:
	case <-limit.Done():
	}
	stopWatchdog()
	<-watchdogDone
	if err == nil && left.any() && d.config().FailIfUndelivered {
		return ErrUndelivered
	}
	return err
}

// sample records the history until ctx is done.
func (d *Daemon) sample(ctx context.Context) {
	tick := time.NewTicker(history.Step)
	defer tick.Stop()
	failed := false
	for now := time.Now(); ; {
		st := d.Status(true)
		err := d.trend.sample(&st, slices.ContainsFunc(st.Conditions, condition.Outage), now)
		if err != nil && !failed {
			d.log.Warn("cannot write the chart history", "error", err)
		}
		failed = err != nil
		select {
		case now = <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// startChores starts the background work that goes on as long as the drains do.
func (d *Daemon) startChores(ctx context.Context) (stop func(), done <-chan struct{}) {
	ctx, stop = context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { d.tend(ctx) })
	if len(d.holds) == 0 {
		for _, store := range d.removed {
			wg.Go(func() { d.forward(ctx, store) })
		}
	}
	wg.Go(func() { d.watch(ctx) })
	wg.Go(func() { d.secrets.Run(ctx) })
	for i, v := range d.deliveries {
		wg.Go(func() { v.keepCensus(ctx) })
		wg.Go(func() { d.skipOldest(ctx, i) })
	}
	ended := make(chan struct{})
	go func() {
		wg.Wait()
		close(ended)
	}()
	return stop, ended
}

// notifyState reports state to the service manager. A failure is only logged.
func (d *Daemon) notifyState(state string) {
	if err := d.notify.Send(state); err != nil {
		d.log.Warn("cannot notify the service manager", "state", state, "error", err)
	}
}

// serve handles reload requests until ctx is done or a component fails.
func (d *Daemon) serve(ctx context.Context, serveErrs <-chan error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-serveErrs:
			return err
		case err := <-d.lost:
			return err
		case <-beat.Next():
			if err := d.lookForKeys(); err != nil {
				return err
			}
		case req := <-d.reloads:
			res, err := d.reload()
			d.noteReload(res, err)
			req.reply <- reloadReply{res, err}
			if errors.Is(err, errDrainLost) {
				return err
			}
		}
	}
}

// stopIntake stops accepting records, and replies to those that were read.
func (d *Daemon) stopIntake(deadline time.Time) error {
	limit, cancel := context.WithDeadline(context.Background(), deadline)
	defer cancel()
	err := errors.Join(d.ingest.Shutdown(limit), d.sources.Stop(limit))
	if err != nil {
		d.log.Error("some producers did not get a reply before shutdown", "error", err)
	}
	return err
}

// stop shuts down the other components, and counts what is not delivered. Intake has stopped, so the
// cursor and the log no longer change when they are closed.
func (d *Daemon) stop(limit context.Context) (left remains, err error) {
	for _, v := range d.deliveries {
		v.cancel()
	}
	for _, v := range d.deliveries {
		select {
		case e := <-v.ended:
			err = errors.Join(err, e)
		case <-limit.Done():
			v.log.Warn("a delivery did not finish in time; it will be retried at the next start")
		}
	}
	quarantined := d.quarantined.unreadable(limit, d.data) // first, because its records move to the dead letters
	left = d.remaining()
	left.UnreadableSegments = quarantined
	err = errors.Join(err, d.admin.Shutdown(limit))
	if d.stopMetrics != nil {
		if err := d.stopMetrics(limit); err != nil {
			d.log.Warn("cannot send the final metrics", "error", err)
		}
	}
	closed := make(chan error, 1)
	go func() { closed <- d.release() }()
	select {
	case e := <-closed:
		err = errors.Join(err, e)
	case <-limit.Done():
		err = errors.Join(err, errors.New("the log could not be closed in time; acked records are on disk"))
	}
	return left, err
}

// release closes everything that is open. It also works on a partly opened daemon.
func (d *Daemon) release() error {
	var errs []error
	if d.admin != nil {
		errs = append(errs, d.admin.Close())
	}
	if d.ingest != nil {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if err := d.ingest.Shutdown(ctx); err != nil && !errors.Is(err, context.Canceled) {
			errs = append(errs, err)
		}
	}
	errs = append(errs, d.sources.Close())
	for _, v := range d.deliveries {
		errs = append(errs, v.closeLetters())
	}
	if d.consumers != nil {
		errs = append(errs, d.consumers.Close())
	}
	if d.wab != nil {
		errs = append(errs, d.wab.Close())
	}
	for _, v := range d.deliveries {
		errs = append(errs, v.closeSink())
	}
	for _, store := range d.removed {
		errs = append(errs, store.Close())
	}
	if d.trend.history != nil {
		errs = append(errs, d.trend.history.Close())
	}
	for _, dir := range d.dirs {
		errs = append(errs, dir.Close())
	}
	return errors.Join(errs...)
}

func (d *Daemon) logStart() {
	abs := func(p string) string {
		if a, err := filepath.Abs(p); err == nil {
			return a
		}
		return p
	}
	cfg := d.config()
	d.log.Info("listening", "socket", unixsocket.Dialable(cfg.Socket.Path))
	d.log.Info("data", "dir", abs(cfg.WAB.Dir), "backlog_records", d.Status(true).BacklogRecords)
	for i, s := range cfg.AllSinks() {
		if d.holds[s.Name] != "" { // the status above has logged that
			continue
		}
		attrs := []any{"sink", s.Type, "to", s.Target()}
		if cfg.LabelsSinks() {
			attrs = []any{"sink", s.Name, "type", s.Type, "to", s.Target()}
		}
		d.log.Info("delivering", attrs...)
		if key := d.deliveries[i].identity(); key != "" {
			d.log.Info("client identity; add it to the broker if the broker restricts access by key",
				"fingerprint", key)
		}
	}
	if addr := d.admin.Addr(); addr != "" {
		d.log.Info("status", "page", "http://"+addr+"/", "command", "weir status")
	}
	d.log.Info("push a first record", "command", pushCommand(&cfg, abs(".")))
}

// pushCommand returns a shell command that pushes a record, and that works in any directory.
func pushCommand(cfg *config.Config, workingDir string) string {
	payload := "hello"
	if slices.ContainsFunc(cfg.AllSinks(), (*config.Sink).DeclaresJSON) {
		payload = "'{}'" // it has no double quotes, which the log output would escape
	}
	socket := unixsocket.Dialable(cfg.Socket.Path)
	push := "echo " + payload + " | weir push --socket " + command.ShellWord(socket)
	if filepath.IsAbs(socket) {
		return push
	}
	return "cd " + command.ShellWord(workingDir) + " && " + push
}
