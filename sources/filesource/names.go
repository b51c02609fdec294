package filesource

import (
	"path/filepath"
	"strings"
)

// origin is a name that a file may have had before a rotation.
type origin struct {
	name string
	// doubtful means that unrelated files are often named like this, as in worker-2.log.
	doubtful bool
}

// origins returns the names that a rotator could have turned into name. It may add a number or a date
// to the end or before the extension, and then the extension of a compressor.
func origins(name string) (all []origin) {
	if ext := filepath.Ext(name); unpacker(name) != nil || isArchive(name) {
		name = strings.TrimSuffix(name, ext)
		all = append(all, origin{name: name})
	}
	stem, ext := name, ""
	for range 2 {
		digits := 0
		for at := len(stem) - 1; at > 0 && strings.IndexByte("0123456789.-_:T", stem[at]) >= 0; at-- {
			if isDigit(stem[at]) {
				digits++
			} else if stem[at] != 'T' && stem[at] != ':' && at+1 < len(stem) && isDigit(stem[at+1]) {
				all = append(all, origin{stem[:at] + ext, ext != "" && digits < len("20260101")})
			}
		}
		if ext = filepath.Ext(name); len(ext) < 2 || isDigit(ext[1]) {
			break
		}
		stem = strings.TrimSuffix(name, ext)
	}
	return all
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// isArchive reports whether name is compressed in a way that the source cannot read.
func isArchive(name string) bool {
	switch filepath.Ext(name) {
	case ".xz", ".zip", ".lz4", ".7z", ".Z", ".tgz":
		return true
	}
	return false
}
