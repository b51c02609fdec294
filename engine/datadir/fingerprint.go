package datadir

import (
	"hash/fnv"
	"io"

	"github.com/weir-agent/weir/wab/vfs"
)

// Fingerprint returns a hash of the files' names.
func Fingerprint(files []vfs.Entry) uint64 {
	h := fnv.New64a()
	for _, f := range files {
		io.WriteString(h, f.Name+"/")
	}
	return h.Sum64()
}
