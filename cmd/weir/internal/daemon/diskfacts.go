package daemon

import (
	"context"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/wallog"
	"github.com/weir-agent/weir/wab/vfs"
)

// diskFacts is all that a status asks the file system for.
type diskFacts struct {
	configFile  string
	free, total int64
	quarantined quarantineState
	hasReread   bool                 // the first attempt to deliver the quarantined records had ended
	spillRooms  map[string]spillRoom // by sink
}

// spillRoom is the result of drain.Drain.SpillRoom.
type spillRoom struct {
	bytes int64
	limit string
}

// readDisk may hang. The rest of a status does no I/O, and takes no lock that is held during any.
func (rp *reporter) readDisk() (facts diskFacts) {
	if file := rp.settings.config().File; file != "" {
		facts.configFile, _ = filepath.Abs(file) // empty if the working directory is gone
	}
	data := rp.storage.engine.FS()
	facts.free, facts.total, _ = data.Space() // both stay 0 if the file system does not report them
	facts.hasReread = rp.storage.engine.HasReclaimed()
	facts.quarantined = rp.storage.quarantined.get(data)
	facts.spillRooms = map[string]spillRoom{}
	for _, v := range rp.sinks.deliveries {
		if v.State().Order.Keyed() {
			bytes, limit := v.SpillRoom()
			facts.spillRooms[v.Name] = spillRoom{bytes, limit}
		}
	}
	return facts
}

// quarantineState is what the quarantine holds.
type quarantineState struct {
	admin.Quarantine
	skipped    []segfile.Damage // records that may yet be read
	lastDamage time.Time        // when the newest real damage was found
}

// quarantineCache caches that, until the names of the files change.
type quarantineCache struct {
	mu    sync.Mutex
	files uint64 // their fingerprint
	held  quarantineState
}

// unreadable counts the segments with undelivered records. It returns false if the disk hangs until ctx is done.
func (k *quarantineCache) unreadable(ctx context.Context, data vfs.FS) (segments int, ok bool) {
	count := make(chan int, 1)
	go func() { count <- k.get(data).Unreadable }()
	select {
	case n := <-count:
		return n, true
	case <-ctx.Done():
		return 0, false
	}
}

func (k *quarantineCache) get(data vfs.FS) quarantineState {
	k.mu.Lock()
	defer k.mu.Unlock()
	files, _ := data.ReadDir(quarantine.Dir) // List reports the error
	if datadir.Fingerprint(files) == k.files {
		return k.held
	}
	all, err := quarantine.List(data)
	if err != nil {
		return k.held // the next call retries
	}
	unreadable := map[string]bool{} // by address, without the suffix
	k.files, k.held = datadir.Fingerprint(files), quarantineState{Quarantine: admin.Quarantine{Reports: len(all)}}
	for _, q := range all {
		k.held.Kept += q.Kept
		switch {
		case wallog.Torn(q.Damage):
			k.held.Torn++
		case q.Unreadable:
			k.held.skipped = append(k.held.skipped, q.Damage)
			unreadable[strings.TrimSuffix(q.Segment, segfile.SealedSuffix)] = true
		case q.Found.After(k.held.lastDamage):
			k.held.lastDamage = q.Found
		}
	}
	for _, f := range files {
		if flat, ok := strings.CutSuffix(f.Name, ".segment"); ok {
			unreadable[strings.Replace(flat, "-", "/", 1)] = true
		}
	}
	k.held.Unreadable = len(unreadable)
	return k.held
}
