package daemon

import (
	"errors"
	"fmt"

	"github.com/weir-agent/weir/engine/datadir"
)

// restorePauses pauses the sinks that an operator had paused. It must be called before the engine runs.
func (set *sinkSet) restorePauses() error {
	names, err := datadir.PausedSinks(set.storage.data)
	if err != nil {
		return fmt.Errorf("find the paused sinks: %w", err)
	}
	for _, v := range set.deliveries {
		if len(set.pauseNames(v, names)) > 0 {
			v.Pause(true)
		}
	}
	return nil
}

// pauseNames returns those of the stored names that stand for v. A pause follows a sink through a rename.
func (set *sinkSet) pauseNames(v *delivery, stored []string) (own []string) {
	for _, name := range stored {
		if set.storage.engine.PresentName(name) == v.Name {
			own = append(own, name)
		}
	}
	return own
}

// pause implements admin.Options.Pause. It changes every drain before it touches the disk, which may hang.
func (set *sinkSet) pause(sink string, yes bool) (found bool, err error) {
	var meant []*delivery
	for _, v := range set.deliveries {
		if sink == "" || sink == v.Name {
			v.Pause(yes)
			meant = append(meant, v)
		}
	}
	set.storingPauses.Lock()
	defer set.storingPauses.Unlock()
	for _, v := range meant {
		err = errors.Join(err, set.storePause(v))
	}
	return len(meant) > 0, err
}

// storePause makes the data directory agree with the present state of v.
func (set *sinkSet) storePause(v *delivery) error {
	if v.IsPaused() {
		return datadir.StorePause(set.storage.data, v.Name)
	}
	stored, err := datadir.PausedSinks(set.storage.data)
	for _, name := range set.pauseNames(v, stored) {
		err = errors.Join(err, datadir.RemovePause(set.storage.data, name))
	}
	return err
}
