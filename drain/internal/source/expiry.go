package source

import (
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// Expiry applies drain.Options.MaxAge.
type Expiry struct {
	MaxAge  time.Duration // 0 is no limit
	Started time.Time     // earlier time does not count
}

// Expired reports whether a record is too old.
func (e Expiry) Expired(r *record.Record, now time.Time) bool {
	limit := now.Add(-e.MaxAge)
	return e.MaxAge > 0 && e.Started.Before(limit) && r.Appended.Before(limit)
}

// Keep returns the records that have not expired.
func (e Expiry) Keep(records List, now time.Time) List {
	if e.MaxAge == 0 {
		return records
	}
	return records.Filter(func(i int) bool { return !e.Expired(&records.Records[i], now) })
}
