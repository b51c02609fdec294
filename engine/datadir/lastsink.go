package datadir

import (
	"errors"
	"slices"

	"github.com/weir-agent/weir/wab/vfs"
)

// otherSinkFile is an empty file that exists unless the last run delivered to the default file. Earlier releases
// ignore it.
const otherSinkFile = "other-sink"

// RememberSink durably notes whether this run delivers to the default file. Call it before records are accepted.
func RememberSink(data vfs.FS, usesDefaultFile bool) error {
	entries, err := data.ReadDir(".")
	if err != nil {
		return err
	}
	marked := slices.ContainsFunc(entries, IsOtherSinkFile)
	switch {
	case usesDefaultFile && marked:
		return errors.Join(data.Remove(otherSinkFile), data.SyncDir("."))
	case !usesDefaultFile && !marked:
		return vfs.WriteFile(data, otherSinkFile, func(vfs.File) error { return nil })
	}
	return nil
}

// IsOtherSinkFile reports whether e shows that the last run did not deliver to the default file.
func IsOtherSinkFile(e vfs.Entry) bool { return e.Name == otherSinkFile }
