package sinks

import "time"

// Receiver is the state of one of the servers among which a sink chooses.
type Receiver struct {
	// URL is the configured address, without secrets.
	URL string
	// State is connecting, reachable, lagging, full, slow, failing, refused or down; see
	// docs/sources/hub.md, "Receivers".
	State string
	// Home says that the sink sends its ordered records there.
	Home bool
	// LastError has the form of Outcome.Reason, and stays after a recovery. It is empty if nothing has failed.
	LastError   string
	LastErrorAt time.Time
	// Preferred says that the sink sends its ordered records there while all servers are healthy.
	Preferred bool
	// Displaced is empty, except for a home that is not the preferred server. It then says why the sink has not returned.
	Displaced string
}
