package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/wab/segment"
)

// keyring is the keys that the daemon was last given.
type keyring struct {
	keys     [][]byte
	encrypts bool // there were keys at startup, and so the first one encrypts
}

func (k keyring) ids() (ids []uint32) {
	for _, key := range k.keys {
		ids = append(ids, segment.KeyID(key))
	}
	return ids
}

func (d *Daemon) keyring() keyring {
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

// rereadKeys reads the keys again. It leaves a pipe alone, which would block.
func rereadKeys(w *config.WAB) ([][]byte, error) {
	if path, err := setup.Path(w.Key.File); err == nil && path != "" {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return nil, errors.New("wab.key_file: only a regular file can be read again")
		}
	}
	return w.Keys()
}

// nextKeys returns the keys that a reload with next brings, or nil if they are the same. It refuses to
// let go of a key that is needed. Turning encryption on or off needs a restart.
func (d *Daemon) nextKeys(current, next *config.WAB) ([][]byte, error) {
	keys, err := rereadKeys(next)
	same := current.Key == next.Key && slices.Equal(current.KeyCommand, next.KeyCommand)
	if err != nil && same && len(d.codec.Missing()) == 0 { // the file may be there only during startup
		d.log.Warn("cannot read the keys again; keeping the loaded ones", "error", err)
		return nil, nil
	}
	old, ids := d.keyring(), keyring{keys: keys}.ids()
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	if old.encrypts { // so the settings have taken effect
		current.Key, current.KeyCommand = next.Key, next.KeyCommand
	}
	dropped := slices.DeleteFunc(old.ids(), func(id uint32) bool { return slices.Contains(ids, id) })
	switch {
	case slices.Equal(old.ids(), ids):
		return nil, nil
	case len(dropped) == 0:
		return keys, nil
	}
	uses, err := inventory.Keys(d.data, nil, inventory.Whole)
	for _, id := range dropped {
		if use, needed := uses[id]; needed || old.encrypts && id == old.ids()[0] {
			err = errors.Join(err, fmt.Errorf("removing the key %s would strand %v: keep it below the new key, "+
				"reload, and remove it once weir key list calls it unused", inventory.KeyName(id), use))
		}
	}
	return keys, err
}

// useKeys makes the log and the dead letters use keys. Only the goroutine in Run may call it.
func (d *Daemon) useKeys(keys [][]byte) error {
	old, missing := d.keyring(), d.codec.Missing()
	next := keyring{keys, old.encrypts}
	returned := slices.ContainsFunc(next.ids(), func(id uint32) bool { return !missing[id].IsZero() })
	d.mu.Lock()
	err := d.codec.AddKeys(keys...)
	if err == nil {
		d.keys, d.unlocking = next, missing
	}
	d.mu.Unlock()
	if err != nil {
		return err
	}
	if old.encrypts && old.ids()[0] != next.ids()[0] {
		if err := d.seal(); err != nil {
			d.log.Warn("cannot seal the active segments; they need the old key until they are full", "error", err)
		}
	}
	for _, store := range d.letters() {
		if err := store.Reread(context.Background()); err != nil {
			d.log.Error("cannot read the dead letters with the new keys; restart weir", "sink", store.Sink, "error", err)
		}
	}
	d.mu.Lock()
	d.unlocking = nil
	d.mu.Unlock()
	d.log.Info("loaded the keys", "keys", len(keys), "first", inventory.KeyName(next.ids()[0]))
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
	d.log.Error("a key is missing; the records that need it wait until it is back", "keys", d.missingKeys(),
		"command", "weir key list")
	if cfg.WAB.Key.File == "" {
		return nil
	}
	keys, _ := rereadKeys(&cfg.WAB) // it may be half written; a reload reports errors
	keys = slices.DeleteFunc(keys, func(key []byte) bool { return missing[segment.KeyID(key)].IsZero() })
	if len(keys) == 0 {
		return nil
	}
	defer signal(d.reloaded)
	return d.useKeys(slices.Concat(d.keyring().keys, keys))
}

// reencryptLetters rewrites the stores that need a key other than the first.
func (d *Daemon) reencryptLetters(ctx context.Context) {
	ring := d.keyring()
	if !ring.encrypts || len(ring.keys) < 2 {
		return
	}
	for _, store := range d.letters() {
		uses := inventory.Uses{}
		err := uses.AddDir(d.data, config.DeadLetterDir(store.Sink), nil, inventory.Whole)
		if slices.ContainsFunc(uses.IDs(), func(id uint32) bool { return slices.Index(ring.ids(), id) > 0 }) {
			err = errors.Join(err, store.Rewrite(ctx))
		}
		if err != nil && ctx.Err() == nil {
			d.log.Warn("cannot encrypt the dead letters with the first key; they need the old one", "sink", store.Sink,
				"error", err)
		}
	}
}
