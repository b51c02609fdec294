package datadir

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/wab/vfs"
)

// UnknownRetention stands in for the period of a configuration that was not passed. It only has to be longer, since
// retained records give way whenever space is needed.
const UnknownRetention = 365 * 24 * time.Hour

// Retains reports whether weir last ran with retention on. It is false if the directory cannot be read.
func Retains(data vfs.FS) bool {
	shards, _ := retained.List(data)
	return slices.ContainsFunc(shards, func(s retained.Shard) bool { return s.Horizon.Exists() })
}
