package admin

import "time"

// Balance accounts for the records of one sink: Stored is the sum of Delivered, Waiting, Parked, Dead, GivenUp and
// Unknown. It goes on across restarts.
type Balance struct {
	Since     time.Time `json:"since"`
	Stored    int64     `json:"stored"`
	Delivered int64     `json:"delivered"`
	Waiting   int64     `json:"waiting"`
	Parked    int64     `json:"parked"` // or requeued
	Dead      int64     `json:"dead"`
	GivenUp   int64     `json:"given_up"`
	Causes    Causes    `json:"given_up_by_cause"`
	// Unknown counts the stored records that no other figure explains.
	Unknown int64 `json:"unknown"`
	// AtLeast means that damage, or a run of an earlier release, hides some records from Stored and GivenUp.
	AtLeast bool `json:"at_least"`
	// Estimated means that Waiting, and so Stored, has records that have not been read, and may be for other sinks.
	Estimated bool `json:"estimated"`
	// ClearSeconds is the time until no record waits, at the rate of the last five minutes. It is 0 unless a
	// backlog shrinks.
	ClearSeconds float64 `json:"clear_seconds"`
}

// Causes says why records were given up.
type Causes struct {
	Expired   int64 `json:"expired"`    // drain.max_age
	OverLimit int64 `json:"over_limit"` // sink.when_full
	Damaged   int64 `json:"damaged"`
	Discarded int64 `json:"discarded"` // weir drain discard
	Dropped   int64 `json:"dropped"`   // weir deadletter drop
}

// Cause is one of Causes, with its name in JSON.
type Cause struct {
	Name    string
	Records int64
}

// List returns all causes.
func (c Causes) List() []Cause {
	return []Cause{
		{"expired", c.Expired},
		{"over_limit", c.OverLimit},
		{"damaged", c.Damaged},
		{"discarded", c.Discarded},
		{"dropped", c.Dropped},
	}
}

// The levels of answers and conditions.
const (
	Good = "good"
	Warn = "warn" // worth knowing
	Bad  = "bad"  // needs action now
)

// Severity returns 0 for Good, 1 for Warn and 2 for Bad.
func Severity(level string) int {
	switch level {
	case Good:
		return 0
	case Warn:
		return 1
	}
	return 2
}

// Condition is something that is wrong.
type Condition struct {
	Name  string `json:"name"`
	Level string `json:"level"` // Warn or Bad
	// Sink and Source name the one that it is about, if any.
	Sink   string `json:"sink,omitempty"`
	Source string `json:"source,omitempty"`
	Fact   string `json:"fact"`
	Remedy string `json:"remedy"`
	// Personal means that Remedy can quote an order key, which must stay out of the log output.
	Personal bool `json:"-"`
	// Loss means that it stays until an operator acknowledges it.
	Loss bool `json:"loss,omitempty"`
	// Headline means that one of the answers shows it.
	Headline bool `json:"headline,omitempty"`
}

// String returns the fact and the remedy.
func (c Condition) String() string { return c.Fact + " " + c.Remedy }
