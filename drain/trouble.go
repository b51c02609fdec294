package drain

// Trouble says why a shard's requests fail, as far as it can tell. The values are the names used in
// status output.
type Trouble string

// The troubles of a shard.
const (
	// NoTrouble means that the last request was accepted.
	NoTrouble Trouble = ""
	// Unreachable means that requests do not reach the endpoint.
	Unreachable Trouble = "unreachable"
	// Outage means that every request fails, also those for other records.
	Outage Trouble = "outage"
	// Throttled means that the endpoint asks for fewer requests.
	Throttled Trouble = "throttled"
	// Denied means that the endpoint refuses the credentials, the address or the method.
	Denied Trouble = "denied"
	// RejectsAll means that the endpoint has rejected every record for a while.
	RejectsAll Trouble = "rejects_all"
	// BadRecords means that the endpoint works, and the shard is sorting out records that fail.
	BadRecords Trouble = "bad_records"
	// Flaky means that requests fail at random, and succeed when they are repeated.
	Flaky Trouble = "flaky"
)
