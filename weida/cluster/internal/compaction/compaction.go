// Package compaction has the limits of a replicated queue's log.
package compaction

const (
	// StepBytes is added to the size of each log message: the fixed cost of reading a message
	// equals that of reading this many bytes. This matters because a new owner reads the whole log
	// before serving.
	StepBytes = 4 << 10
	// SlackBytes is how far a log may grow beyond twice its live data.
	SlackBytes = 16 << 20
	// PurgeBytes is the smallest obsolete prefix that is worth purging.
	PurgeBytes = 4 << 20
)

// Limit returns the maximum log size for a queue of maxBytes: twice the live data, plus space for
// compaction and settlements.
func Limit(maxBytes int64) int64 { return 4*maxBytes + 4*SlackBytes }
