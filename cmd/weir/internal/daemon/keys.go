package daemon

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/segment"
)

func (d *Daemon) keyring() inventory.Keyring {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.keys
}

// missingKeys names the keys that stored records need and the daemon lacks.
func (d *Daemon) missingKeys() (names []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	missing := d.codec.Missing()
	maps.Copy(missing, d.unlocking)
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		names = append(names, inventory.KeyName(id))
	}
	return names
}

// useKeys makes the log and the dead letters use keys. Only the goroutine in Run may call it.
func (d *Daemon) useKeys(keys [][]byte) error {
	old, missing := d.keyring(), d.codec.Missing()
	next := inventory.Keyring{Keys: keys, Encrypts: old.Encrypts}
	returned := slices.ContainsFunc(next.IDs(), func(id uint32) bool { return !missing[id].IsZero() })
	d.mu.Lock()
	err := d.codec.AddKeys(keys...)
	if err == nil {
		d.keys, d.unlocking = next, missing
	}
	d.mu.Unlock()
	if err != nil {
		return err
	}
	if old.Encrypts && old.IDs()[0] != next.IDs()[0] {
		if err := d.seal(); err != nil {
			d.log.Warn("cannot seal the active segments; they need the old key until they are full", "error", err)
		}
	}
	reread := func(sink string, store *deadletter.Store) {
		if err := store.Reread(context.Background()); err != nil {
			d.log.Error("cannot read the dead letters with the new keys; restart weir", "sink", sink, "error", err)
		}
	}
	for _, store := range d.removed {
		reread(store.Sink, store.Store)
	}
	for _, v := range d.deliveries {
		v.account.Unlock(func() { reread(v.name, v.dead) })
	}
	d.mu.Lock()
	d.unlocking = nil
	d.mu.Unlock()
	d.log.Info("loaded the keys", "keys", len(keys), "first", inventory.KeyName(next.IDs()[0]))
	if !returned {
		return nil
	}
	return d.restartDeliveries(d.config(), nil, true) // a new drain retries the parked letters at once
}

// lookForKeys loads a missing key that is back in the key file. It changes no other key.
func (d *Daemon) lookForKeys() error {
	missing, cfg := d.codec.Missing(), d.config()
	if len(missing) == 0 {
		return nil
	}
	if cfg.WAB.Key.File == "" {
		return nil
	}
	keys, _ := inventory.RereadKeys(&cfg.WAB) // it may be half written; a reload reports errors
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return missing[segment.KeyID(key)].IsZero() })
	if len(keys) == 0 {
		return nil
	}
	defer signal(d.reloaded)
	return d.useKeys(slices.Concat(d.keyring().Keys, keys))
}

// reencryptLetters rewrites the stores that need a key other than the first.
func (d *Daemon) reencryptLetters(ctx context.Context) {
	ring := d.keyring()
	if !ring.Encrypts || len(ring.Keys) < 2 {
		return
	}
	for _, store := range d.letters() {
		uses := inventory.Uses{}
		err := uses.AddDir(d.data, config.DeadLetterDir(store.Sink), nil, inventory.Whole)
		if slices.ContainsFunc(uses.IDs(), func(id uint32) bool { return slices.Index(ring.IDs(), id) > 0 }) {
			err = errors.Join(err, store.Rewrite(ctx))
		}
		if err != nil && ctx.Err() == nil {
			d.log.Warn("cannot encrypt the dead letters with the first key; they need the old one", "sink", store.Sink,
				"error", err)
		}
	}
}
