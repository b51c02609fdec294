package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/sinks"
)

// reloadRequest asks the goroutine in Run to reload.
type reloadRequest struct {
	reply chan reloadReply // capacity 1
}

type reloadReply struct {
	result admin.ReloadResult
	err    error
}

// errNoReload means that Options.Reread is nil.
var errNoReload = errors.New("reload: this daemon has no configuration to reload")

// errStopping means that the daemon no longer accepts reloads.
var errStopping = errors.New("the daemon is stopping")

// Reload rereads the configuration, applies the reloadable keys and reports those that need a
// restart. An invalid configuration changes nothing.
func (d *Daemon) Reload(ctx context.Context) (admin.ReloadResult, error) {
	if d.reread == nil {
		return admin.ReloadResult{}, errNoReload
	}
	req := reloadRequest{reply: make(chan reloadReply, 1)}
	select {
	case d.reloads <- req:
	case <-d.stopping:
		return admin.ReloadResult{}, errStopping
	case <-ctx.Done():
		return admin.ReloadResult{}, ctx.Err()
	}
	select {
	case a := <-req.reply:
		return a.result, a.err
	case <-ctx.Done():
		return admin.ReloadResult{}, ctx.Err()
	}
}

// reload performs a reload. If it returns errDrainLost, the daemon exits.
func (d *Daemon) reload() (admin.ReloadResult, error) {
	next, err := d.reread()
	if err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: invalid configuration, nothing was changed: %w", err)
	}
	service.LogWarnings(d.unlimited, next.Warnings)
	plan, err := inventory.NewPlan(d.data, d.codec, &inventory.Running{Config: d.config(), Keys: d.keyring()}, next)
	if err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: nothing was changed: %w", err)
	}
	if plan.KeysUnread != nil {
		d.log.Warn("cannot read the keys again; keeping the loaded ones", "error", plan.KeysUnread)
	}
	res := admin.ReloadResult{ // an empty list is encoded as [], not null
		Changed:     append([]string{}, plan.Changed...),
		NeedRestart: append([]string{}, plan.NeedRestart...),
	}
	before := d.config()
	for i, s := range plan.Config.AllSinks() {
		from, to := before.DrainOf(before.AllSinks()[i]).OrderKey, plan.Config.DrainOf(s).OrderKey
		if warning := d.deliveries[i].keyChangeWarning(from, to); warning != "" {
			res.Warnings = append(res.Warnings, warning)
		}
	}
	if err := d.restartDeliveries(plan.Config, plan.Changed, false); err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: %w", err)
	}
	for _, warning := range res.Warnings {
		d.unlimited.Warn(warning)
	}
	d.mu.Lock()
	d.cfg = plan.Config
	d.mu.Unlock()
	d.logHints(&plan.Config)
	d.tune(plan.Config)
	if slices.ContainsFunc(plan.Changed, func(key string) bool { return strings.HasPrefix(key, "wab.") }) {
		_ = d.storeCursors() // so that the count is up to date; the log reports a failure
		res.Deletes = d.predictDeletion(&plan.Config)
		d.logDeletion(res.Deletes)
	}
	d.applyLimits(&plan.Config)
	defer signal(d.reloaded)
	d.sources.WatchCertificates(plan.Config.CertificateFiles())
	if err := d.sources.ReloadHubs(d.routedSources(plan.Config)); err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: source.weida keeps its peers: %w", err)
	}
	if plan.NewKeys != nil {
		res.Changed = append(res.Changed, "wab.keys")
		if err := d.useKeys(plan.NewKeys); err != nil {
			return admin.ReloadResult{}, fmt.Errorf("reload: %w", err)
		}
	}
	res.Secrets = d.secrets.Set(plan.Config.SecretFiles())
	res.InvalidSecrets = describeInvalid(d.secrets.Invalid(), true)
	d.log.Info("configuration reloaded", "changed", strings.Join(res.Changed, " "), "need_restart",
		strings.Join(res.NeedRestart, " "), "new_secrets", strings.Join(res.Secrets, " "))
	return res, nil
}

// restartDeliveries replaces the drains and sinks that the changed keys affect, or all drains. The
// other drains retry at once, as new ones do.
func (d *Daemon) restartDeliveries(cfg config.Config, changed []string, all bool) error {
	begins := func(prefix string) bool {
		return slices.ContainsFunc(changed, func(key string) bool { return strings.HasPrefix(key, prefix) })
	}
	all = all || begins("drain.") || begins("shutdown_timeout")
	isReplaced := func(i int, s *config.Sink) bool { return begins(cfg.SinkKeyPrefix(i) + s.Type + ".") }
	for i, s := range cfg.AllSinks() {
		if isReplaced(i, s) {
			continue
		}
		if err := d.deliveries[i].reloadSink(); err != nil {
			return fmt.Errorf("sink %s keeps its secrets, and no setting was changed: %w", s.Name, err)
		}
	}
	fresh := make([]sinks.Sink, len(d.deliveries)) // nil keeps the current sink
	for i, s := range cfg.AllSinks() {
		if !isReplaced(i, s) {
			continue
		}
		var err error
		if fresh[i], err = d.openSink(s, d.deliveries[i]); err != nil {
			for _, f := range fresh[:i] {
				if f != nil {
					err = errors.Join(err, f.Close())
				}
			}
			return fmt.Errorf("nothing was changed: %w", err)
		}
	}
	for i, s := range cfg.AllSinks() {
		v := d.deliveries[i]
		if fresh[i] == nil && !all && !begins(cfg.SinkKeyPrefix(i)+"drain.") {
			v.drain.RetryNow() // the repair may be outside the configuration, such as in a password file
			continue
		}
		if err := v.restart(fresh[i], d.drainOptions(cfg, s, v)); err != nil {
			for _, f := range fresh[i+1:] {
				if f != nil {
					err = errors.Join(err, f.Close())
				}
			}
			return err
		}
	}
	return nil
}

// reloader is a sink that keeps credentials, which a reload refreshes even if no setting has changed.
type reloader interface{ Reload() error }

// reloadingSink is a wrapped sink that still offers the Reload of the sink inside.
type reloadingSink struct {
	sinks.Sink
	reloader
}

func (s reloadingSink) Abilities() sinks.Abilities { return sinks.AbilitiesOf(s.Sink) }

func keepReloader(wrapped, inner sinks.Sink) sinks.Sink {
	if r, ok := inner.(reloader); ok {
		return reloadingSink{Sink: wrapped, reloader: r}
	}
	return wrapped
}

// reloadSink refreshes the sink's credentials. Only the goroutine in Daemon.Run may call it.
func (v *delivery) reloadSink() error {
	if r, ok := v.sink.(reloader); ok {
		return r.Reload()
	}
	return nil
}

// tune applies the process-wide settings. Zero values restore the settings from startup.
func (d *Daemon) tune(cfg config.Config) {
	if d.level != nil {
		service.SetLevel(d.level, cfg.Log.Level)
	}
	if os.Getenv("GOMAXPROCS") == "" {
		// Use one more P than there are CPUs. The drain reads on a low-priority thread, and other
		// goroutines must not have to wait for Go's scheduler to take the P away from it.
		runtime.SetDefaultGOMAXPROCS()
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1)
	}
	debug.SetGCPercent(cmp.Or(cfg.Runtime.GOGC, d.gogc))
	debug.SetMemoryLimit(cmp.Or(cfg.Runtime.MemoryLimit, d.memoryLimit))
	if limit := cfg.Runtime.MemoryLimit; limit != 0 && limit != d.memoryLimit && os.Getenv("GOMEMLIMIT") != "" {
		d.unlimited.Warn("runtime.memory_limit overrides GOMEMLIMIT; to use GOMEMLIMIT, set runtime.memory_limit to 0",
			"GOMEMLIMIT", os.Getenv("GOMEMLIMIT"), "memory_limit_bytes", limit)
	}
}
