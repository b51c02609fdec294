package source

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/wab/record"
)

// RetryDelay is the delay after a failed read.
const RetryDelay = time.Second

// Config says which records a Log reads, and how it batches them.
type Config struct {
	Router  *route.Router
	Sources record.SourceSet // other records are skipped
	Linger  time.Duration
	Flush   *Flush
}
