// Package queue sends messages to a weida broker's queues and consumes them. It does not link the broker.
//
// A [Producer] resends each message until the broker confirms it. A [Consumer] receives each message at
// least once, and acknowledges, requeues or rejects it. Both reconnect on their own, and accept the
// addresses of several nodes of a cluster. docs/weida/queues.md is the guide.
package queue

import "github.com/weir-agent/weir/weida"

// recordIDExtension is the header key of Message.ID (docs/weida/protocol.md, "Admission").
const recordIDExtension = 64

// Message is the content of a queued message. All fields are optional.
type Message struct {
	Body []byte
	// ID lets the queue deduplicate resends. If it is zero, Send chooses a random ID. To deduplicate across
	// calls of Send too, derive it from a key of your own with sha256.Sum256.
	ID [32]byte
	// Topic is matched against the consumers' filters. It is at most 256 bytes of UTF-8.
	Topic string
	// ContentType is passed on unchanged. It is at most 256 bytes of UTF-8.
	ContentType string
	// Trace is the W3C trace context, or zero. It is passed on unchanged. Its State is at most 512 bytes of UTF-8.
	Trace weida.Trace
}
