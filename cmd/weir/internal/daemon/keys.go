package daemon

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/segment"
)

// keyStore has the encryption keys.
type keyStore struct {
	loggers
	settings *settings
	storage  *storage
	sinks    *sinkSet

	mu   sync.Mutex
	keys inventory.Keyring // guarded by mu
	// unlocking holds the keys that were missing, until the dead letters are read again; guarded by mu.
	unlocking map[uint32]time.Time
	reloaded  chan struct{} // capacity 1; wakes tend
}

func (k *keyStore) keyring() inventory.Keyring {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

// missingKeys names the keys that stored records need and the daemon lacks.
func (k *keyStore) missingKeys() (names []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	missing := k.storage.codec.Missing()
	maps.Copy(missing, k.unlocking)
	for _, id := range slices.Sorted(maps.Keys(missing)) {
		names = append(names, datadir.KeyName(id))
	}
	return names
}

// useKeys makes the log and the dead letters use keys. Only the goroutine in Run may call it.
func (k *keyStore) useKeys(keys [][]byte) error {
	old, missing := k.keyring(), k.storage.codec.Missing()
	next := inventory.Keyring{Keys: keys, Encrypts: old.Encrypts}
	returned := slices.ContainsFunc(next.IDs(), func(id uint32) bool { return !missing[id].IsZero() })
	k.mu.Lock()
	err := k.storage.codec.AddKeys(keys...)
	if err == nil {
		k.keys, k.unlocking = next, missing
	}
	k.mu.Unlock()
	if err != nil {
		return err
	}
	if old.Encrypts && old.IDs()[0] != next.IDs()[0] {
		if err := k.storage.engine.Seal(); err != nil {
			k.log.Warn("cannot seal the active segments; they need the old key until they are full", "error", err)
		}
	}
	k.storage.engine.RereadQueues()
	k.mu.Lock()
	k.unlocking = nil
	k.mu.Unlock()
	k.log.Info("loaded the keys", "keys", len(keys), "first", datadir.KeyName(next.IDs()[0]))
	if !returned {
		return nil
	}
	return k.sinks.restartDeliveries(k.settings.config(), nil, true) // a new drain retries the parked letters at once
}

// lookForKeys loads a missing key that is back in the key file. It changes no other key.
func (k *keyStore) lookForKeys() error {
	missing, cfg := k.storage.codec.Missing(), k.settings.config()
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
	defer signal(k.reloaded)
	return k.useKeys(slices.Concat(k.keyring().Keys, keys))
}

// tend moves dead letters to the newest key at the start and after a reload, until ctx is done.
func (k *keyStore) tend(ctx context.Context) {
	for ctx.Err() == nil {
		k.reencryptLetters(ctx)
		select {
		case <-k.reloaded:
			k.storage.engine.Reclaim()
		case <-ctx.Done():
		}
	}
}

// reencryptLetters rewrites the stores that need a key other than the first.
func (k *keyStore) reencryptLetters(ctx context.Context) {
	ring := k.keyring()
	if !ring.Encrypts || len(ring.Keys) < 2 {
		return
	}
	for _, store := range k.sinks.letters() {
		uses := datadir.Uses{}
		err := uses.AddDir(k.storage.data, datadir.DeadLetterDir(store.Sink), nil, datadir.Whole)
		if slices.ContainsFunc(uses.IDs(), func(id uint32) bool { return slices.Index(ring.IDs(), id) > 0 }) {
			err = errors.Join(err, store.Rewrite(ctx))
		}
		if err != nil && ctx.Err() == nil {
			k.log.Warn("cannot encrypt the dead letters with the first key; they need the old one", "sink", store.Sink,
				"error", err)
		}
	}
}

// load reads the keys at the start, and gives the storage its codec.
func (k *keyStore) load(cfg *config.Config) error {
	keys, err := cfg.WAB.Keys()
	if err != nil {
		return err
	}
	k.keys = inventory.Keyring{Keys: keys, Encrypts: len(keys) > 0}
	if k.storage.codec, err = cfg.WAB.CodecWith(keys); err != nil {
		return err
	}
	return nil
}
