package datadir

import (
	"slices"

	"github.com/weir-agent/weir/wab/vfs"
)

// otherSinkFile is an empty file that exists once a run has had another sink than the default file, or has held its
// records for one.
const otherSinkFile = "other-sink"

// RememberOtherSink durably notes that the default file is not the directory's only sink. Call it before records are
// accepted.
func RememberOtherSink(data vfs.FS) error {
	entries, err := data.ReadDir(".")
	if err != nil || slices.ContainsFunc(entries, IsOtherSinkFile) {
		return err
	}
	return vfs.WriteFile(data, otherSinkFile, func(vfs.File) error { return nil })
}

// IsOtherSinkFile reports whether e is the note of RememberOtherSink.
func IsOtherSinkFile(e vfs.Entry) bool { return e.Name == otherSinkFile }
