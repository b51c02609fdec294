package flow

import "time"

// slowUpload is for how long a request must have been sending to count as a slow upload. A request to an endpoint that
// hangs also sends its bytes, but has done so by the first or second poll.
const slowUpload = 3 * time.Second

// Meter is implemented by a sinks.Monitor that tells a slow link from an outage, as the drain's does.
type Meter interface {
	// Sent reports how many bytes a link has carried in all. link is comparable, and only identifies it.
	Sent(link any, total int64)
	// Uploading reports that a slow upload is making progress.
	Uploading()
}

// MeterOf returns the Meter of a sinks.Monitor, or one that does nothing.
func MeterOf(monitor any) Meter {
	if m, ok := monitor.(Meter); ok {
		return m
	}
	return noMeter{}
}

type noMeter struct{}

func (noMeter) Sent(any, int64) {}
func (noMeter) Uploading()      {}
