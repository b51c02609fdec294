// Package conformance contains the conformance vectors for weir wire v1 and weida wire version 0,
// and tests codecs and daemons against them. The vectors come from generate.py, an independent
// codec. README.md describes their format and the line protocol.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package conformance

import (
	"embed"
	"encoding/json"
	"fmt"
)

//go:embed vectors/*.json
var files embed.FS

// Vector kinds, which identify what Vector.Hex encodes.
const (
	KindFrame      = "frame"
	KindBatch      = "batch"
	KindAckBatch   = "ack_batch"
	KindCoordinate = "coordinate"
	KindNack       = "nack"
	KindRecordID   = "record_id"

	KindWeidaFrame     = "weida_frame"
	KindWeidaRecord    = "weida_record"
	KindWeidaVarint    = "weida_varint"
	KindWeidaBatch     = "weida_batch"
	KindWeidaMatch     = "weida_match"
	KindWeidaNegotiate = "weida_negotiate"
)

// Vector is one case. All byte strings are lower-case hex.
type Vector struct {
	// Name is unique within its file.
	Name string `json:"name"`
	Note string `json:"note"`
	Kind string `json:"kind"`
	Hex  string `json:"hex"`
	// Verdict is "ok" or the name of the decoder's verdict.
	Verdict string `json:"verdict"`
	// Fields holds the decoded values if Verdict is "ok".
	Fields *Fields `json:"fields"`
	// Reencoded is the encoding of Fields, if it differs from Hex.
	Reencoded string `json:"reencoded"`
	// Frame is the PushBatch frame around a batch body.
	Frame string `json:"frame"`
	// Sent is the number of records in the batch that an AckBatch replies to.
	Sent int `json:"sent"`
	// Daemon is the expected behavior of a daemon with default limits, or nil if unspecified.
	Daemon *Daemon `json:"daemon"`
	// Line holds the decoded values of a weida vector in line protocol form, if Verdict is "ok".
	Line string `json:"line"`
	// Topic is the topic to match against a weida filter.
	Topic string `json:"topic"`
	// Theirs is the peer's HELLO in a weida negotiation.
	Theirs string `json:"theirs"`
}

// Fields holds the fields of every kind; each kind uses its own.
type Fields struct {
	Type       int      `json:"type"`
	Durability int      `json:"durability"`
	Payload    string   `json:"payload"`
	Records    []string `json:"records"`
	Bits       string   `json:"bits"`
	Index      string   `json:"index"`
	RecordID   string   `json:"record_id"`
	Segment    string   `json:"segment"`
	Reason     int      `json:"reason"`
	Version    int      `json:"version"`
}

// Daemon is a daemon's expected reaction to a frame.
type Daemon struct {
	// Reply is the whole reply frame, or empty if only its type is predictable.
	Reply     string `json:"reply"`
	ReplyType int    `json:"reply_type"`
	// Connection is "open" or "closed".
	Connection string `json:"connection"`
}

// Load returns the vectors in a file listed by Names or WeidaNames.
func Load(name string) ([]Vector, error) {
	var f struct {
		Vectors []Vector `json:"vectors"`
	}
	if err := load(name, &f); err != nil {
		return nil, err
	}
	return f.Vectors, nil
}

// Names returns the names of weir's vector files, oldest protocol features first.
func Names() []string { return []string{"frames", "tracked", "batch"} }

// WeidaNames returns the names of the files with weida's vectors.
func WeidaNames() []string {
	return []string{
		"weida_golden", "weida_accepted", "weida_refused", "weida_streams", "weida_filters",
		"weida_negotiations",
	}
}

func load(name string, into any) error {
	b, err := files.ReadFile("vectors/" + name + ".json")
	if err != nil {
		return fmt.Errorf("conformance: load: %w", err)
	}
	if err := json.Unmarshal(b, into); err != nil {
		return fmt.Errorf("conformance: load %s: %w", name, err)
	}
	return nil
}
