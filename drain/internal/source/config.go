package source

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/wab/record"
)

// RetryDelay is the delay after a failed read.
const RetryDelay = time.Second

// Config says which records a Log reads, and how it batches them.
type Config struct {
	Router  *route.Router
	Sources record.SourceSet // other records are skipped
	Rules   host.Rules       // the records that they leave out are skipped too, and counted as filtered
	Linger  time.Duration
	Flush   *Flush
	// OwnsProcess is that of host.Options.
	OwnsProcess bool
	// FirstStored, unless it is nil, returns when the first weir stored a record. Those that have ArrivedLate then get
	// their own Part.
	FirstStored func(*record.Record) time.Time
}

// longestTransit allows for an edge's own wait for a turn, and for the link.
const longestTransit = 2 * time.Second

// StoredAt returns when the first weir stored a record, as far as that is known.
func (c *Config) StoredAt(r *record.Record) time.Time {
	if c.FirstStored == nil {
		return r.Appended
	}
	return c.FirstStored(r)
}

// ArrivedLate reports whether a record had been waiting at an edge when it came to this log.
func (c *Config) ArrivedLate(r *record.Record) bool {
	return c.FirstStored != nil && r.Appended.Sub(c.FirstStored(r)) > longestTransit
}
