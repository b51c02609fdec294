package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/cmd/weir/internal/secretwatch"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources/outboxsource"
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

// reloader applies a new configuration to the other parts.
type reloader struct {
	loggers
	settings *settings
	tuner    *tuner
	retainer *retainer
	storage  *storage
	sinks    *sinkSet
	inputs   *inputs
	limits   *limits
	keyStore *keyStore
	handoff  *handoffPart

	reread   func() (config.Config, error)
	secrets  secretwatch.Watch
	reloads  chan reloadRequest
	stopping chan struct{} // closed when Run stops accepting reloads
}

// Reload rereads the configuration, applies the reloadable keys and reports those that need a
// restart. An invalid configuration changes nothing.
func (rl *reloader) Reload(ctx context.Context) (admin.ReloadResult, error) {
	if rl.reread == nil {
		return admin.ReloadResult{}, errNoReload
	}
	req := reloadRequest{reply: make(chan reloadReply, 1)}
	select {
	case rl.reloads <- req:
	case <-rl.stopping:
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

// reload performs a reload. If it returns engine.ErrDrainLost, the daemon exits.
func (rl *reloader) reload() (admin.ReloadResult, error) {
	next, err := rl.reread()
	if err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: invalid configuration, nothing was changed: %w",
			rl.sinks.sandbox.Explain(err))
	}
	service.LogWarnings(rl.unlimited, next.Warnings)
	running := &inventory.Running{Config: rl.settings.config(), Keys: rl.keyStore.keyring()}
	plan, err := inventory.NewPlan(rl.storage.data, rl.storage.codec, running, next)
	if err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: nothing was changed: %w", rl.sinks.sandbox.Explain(err))
	}
	if plan.KeysUnread != nil {
		rl.log.Warn("cannot read the keys again; keeping the loaded ones", "error", plan.KeysUnread)
	}
	res := admin.ReloadResult{ // an empty list is encoded as [], not null
		Changed:     append([]string{}, plan.Changed...),
		NeedRestart: append([]string{}, plan.NeedRestart...),
	}
	before := rl.settings.config()
	for i, s := range plan.Config.AllSinks() {
		from, to := before.DrainOf(before.AllSinks()[i]).OrderKey, plan.Config.DrainOf(s).OrderKey
		if warning := rl.sinks.deliveries[i].keyChangeWarning(from, to); warning != "" {
			res.Warnings = append(res.Warnings, warning)
		}
	}
	if err := rl.changeSinks(plan); err != nil {
		err = rl.sinks.sandbox.Explain(err, plan.Config.OwnFiles().Dirs()...)
		return admin.ReloadResult{}, fmt.Errorf("reload: %w", err)
	}
	for _, warning := range res.Warnings {
		rl.unlimited.Warn(warning)
	}
	rl.settings.replace(plan.Config)
	rl.sinks.noteTargets(&plan.Config)
	rl.sinks.rememberSink(&plan.Config)
	rl.sinks.findTemporaryOutputs(&plan.Config)
	rl.sinks.logHints(&plan.Config)
	rl.tuner.tune(plan.Config)
	if slices.ContainsFunc(plan.Changed, func(key string) bool { return strings.HasPrefix(key, "wab.") }) {
		_ = rl.storage.engine.StoreCursors() // so that the count is up to date; the log reports a failure
		res.Deletes = rl.retainer.predictDeletion(rl.storage.data, &plan.Config, rl.storage.codec)
		rl.retainer.logDeletion(res.Deletes)
	}
	rl.limits.applyLimits(&plan.Config)
	defer signal(rl.keyStore.reloaded)
	rl.inputs.sources.WatchCertificates(plan.Config.CertificateFiles())
	if err := rl.inputs.sources.ReloadHubs(rl.inputs.routedSources(plan.Config)); err != nil {
		return admin.ReloadResult{}, fmt.Errorf("reload: source.weida keeps its peers: %w", err)
	}
	if plan.NewKeys != nil {
		res.Changed = append(res.Changed, "wab.keys")
		if err := rl.keyStore.useKeys(plan.NewKeys); err != nil {
			return admin.ReloadResult{}, fmt.Errorf("reload: %w", err)
		}
	}
	res.Secrets = rl.secrets.Set(plan.Config.SecretFiles())
	res.InvalidSecrets = describeInvalid(rl.secrets.Invalid(), true)
	if plan.KeysUnread != nil {
		res.InvalidSecrets = append(res.InvalidSecrets, "weir keeps the encryption keys that it has loaded, because "+
			"it cannot read them again: "+plan.KeysUnread.Error())
	}
	rl.log.Info("configuration reloaded", "changed", strings.Join(res.Changed, " "), "need_restart",
		strings.Join(res.NeedRestart, " "), "new_secrets", strings.Join(res.Secrets, " "))
	return res, nil
}

// changeSinks restarts the deliveries, while the outboxes and the hand-off give a sink that changes no record.
func (rl *reloader) changeSinks(plan *inventory.Plan) error {
	cfg := &plan.Config
	sinksOf := func(source string) []outboxsource.Sink { return rl.sinks.describeToOutbox(cfg, source) }
	restart := func() error { return rl.sinks.restartDeliveries(plan.Config, plan.Changed, false) }
	return rl.inputs.sources.ChangeOutboxSinks(sinksOf, func() error { return rl.handoff.changeSinks(cfg, restart) })
}

// refresher is a sink that keeps credentials, which a reload refreshes even if no setting has changed.
type refresher interface{ Reload() error }

// reloadingSink is a wrapped sink that still offers the Reload of the sink inside.
type reloadingSink struct {
	sinks.Sink
	refresher
}

func (s reloadingSink) Abilities() sinks.Abilities { return sinks.AbilitiesOf(s.Sink) }

func keepReloader(wrapped, inner sinks.Sink) sinks.Sink {
	if r, ok := inner.(refresher); ok {
		return reloadingSink{Sink: wrapped, refresher: r}
	}
	return wrapped
}

// reloadSink refreshes the sink's credentials. Only the goroutine in Daemon.Run may call it.
func (v *delivery) reloadSink() error {
	if r, ok := v.State().Sink.(refresher); ok {
		return r.Reload()
	}
	return nil
}
