package inventory

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Keyring is the keys that a daemon was last given.
type Keyring struct {
	Keys     [][]byte
	Encrypts bool // there were keys at startup, and so the first one encrypts
}

// IDs returns the id of each key.
func (k Keyring) IDs() (ids []uint32) {
	for _, key := range k.Keys {
		ids = append(ids, segment.KeyID(key))
	}
	return ids
}

// RereadKeys reads the keys again. It leaves a pipe alone, which would block.
func RereadKeys(w *config.WAB) ([][]byte, error) {
	if path, err := secret.Path(w.Key.File); err == nil && path != "" {
		if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
			return nil, errors.New("wab.key_file: only a regular file can be read again")
		}
	}
	return w.Keys()
}

// planKeys finds the keys of a reload. It refuses to let go of a key that is needed. Turning encryption on or off
// needs a restart.
func (p *Plan) planKeys(data vfs.FS, codec *segment.Codec, running *Running) error {
	current, next := &running.Config.WAB, &p.Config.WAB
	keys, err := RereadKeys(next)
	same := current.Key == next.Key && slices.Equal(current.KeyCommand, next.KeyCommand)
	if err != nil && same && len(codec.Missing()) == 0 { // the file may be there only during startup
		p.KeysUnread = err
		return nil
	}
	if err != nil || len(keys) == 0 {
		return err
	}
	if running.Keys.Encrypts { // so the settings take effect without a restart
		current.Key = next.Key
		current.KeyCommand = next.KeyCommand
	}
	old, ids := running.Keys.IDs(), Keyring{Keys: keys}.IDs()
	if slices.Equal(old, ids) {
		return nil
	}
	p.NewKeys = keys
	dropped := slices.DeleteFunc(slices.Clone(old), func(id uint32) bool { return slices.Contains(ids, id) })
	if len(dropped) == 0 {
		return nil
	}
	uses, err := datadir.Keys(data, nil, datadir.WithRetained)
	for _, id := range dropped {
		use, needed := uses[id]
		encrypts := running.Keys.Encrypts && id == old[0]
		if needed || encrypts {
			err = errors.Join(err, fmt.Errorf("removing the key %s would strand %v: keep it below the new key, "+
				"reload, and remove it once weir key list calls it unused", datadir.KeyName(id), use))
		}
	}
	return err
}
