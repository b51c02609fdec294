package blame

import (
	"math"
	"time"
)

// Order says when a record may be overtaken.
type Order uint8

const (
	// Any allows several requests at a time.
	Any Order = iota
	// Mostly allows a record to be overtaken if it is rejected or keeps failing.
	Mostly
	// Series is for records that the endpoint refuses once it has a later one, such as samples of a metric.
	Series
	// Always lets no record overtake another.
	Always
)

const (
	// Patience is how long a failure may last and still be a hiccup.
	Patience = 10 * time.Second
	// Forever is the patience with a record that is never overtaken.
	Forever = time.Duration(math.MaxInt64)
)

// Patience returns for how long a record must fail in that way before it is overtaken on purpose.
func (o Order) Patience(class Class) time.Duration {
	if o == Always {
		return Forever
	}
	return [Always][classes]time.Duration{
		Any:    {Throttled: Patience},
		Mostly: {Failed: Patience, TimedOut: Patience, Throttled: Patience},
		Series: {Failed: time.Minute, TimedOut: time.Minute, Throttled: Forever, Denied: Forever},
	}[o][class]
}
