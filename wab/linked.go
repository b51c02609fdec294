package wab

import (
	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// written is the latest groups of an open segment file. It is a copy, for use while mu is released.
type written struct {
	file     vfs.File
	name     string
	from, to int64
}

// lastWrittenLocked returns the last group of f.
func (f *segmentFile) lastWrittenLocked() written {
	return written{file: f.file, name: f.name, from: f.lastGroup, to: f.off}
}

// checkName returns nil if a restart would find the groups. The link count is the cheap test, but some mounts get it
// wrong. A refused group is still delivered, so each false alarm would store its records once more.
func (w written) checkName(fsys vfs.FS) error {
	err := segfile.HasName(w.file)
	if err != nil && readback.Through(fsys, w.name, w.file, w.from, w.to) {
		return nil
	}
	return err
}

// dropUnlinked closes the descriptor of a sealable segment if only its name is known to have the records. A copy may
// have replaced the file, and must then be the one that gets the footer.
func (h *housekeeper) dropUnlinked(f *segmentFile) {
	h.mu.Lock()
	last := f.lastWrittenLocked()
	h.mu.Unlock()
	if last.file == nil || segfile.HasName(last.file) == nil || last.checkName(h.log.fs) != nil {
		return
	}
	h.mu.Lock()
	f.file = nil
	h.mu.Unlock()
	_ = last.file.Close() // it is synced
}
