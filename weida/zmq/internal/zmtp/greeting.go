// Package zmtp encodes and decodes the ZeroMQ Message Transport Protocol, versions 3.0 (RFC 23) and 3.1 (RFC 37),
// with the mechanisms NULL, PLAIN (RFC 24) and CURVE (RFCs 25 and 26). It does no I/O.
//
// The RFCs are at https://rfc.zeromq.org.
package zmtp

import (
	"bytes"
	"fmt"
)

// GreetingBytes is the size of the greeting with which each side begins a connection.
const GreetingBytes = 64

// The offsets of a greeting's fields.
const (
	signatureEndAt = 9
	majorAt        = 10
	minorAt        = 11
	mechanismAt    = 12
	asServerAt     = 32
)

// The names of the security mechanisms.
const (
	Null  = "NULL"
	Plain = "PLAIN"
	Curve = "CURVE"
)

// Greeting announces a peer's version and security mechanism.
type Greeting struct {
	Major, Minor byte
	Mechanism    string
	AsServer     bool
}

// HasCommands reports whether the peer knows SUBSCRIBE, CANCEL, PING and PONG, which ZMTP 3.1 added.
func (g Greeting) HasCommands() bool {
	return g.Major > 3 || g.Minor >= 1
}

// Encode returns the greeting's bytes.
func (g Greeting) Encode() []byte {
	b := make([]byte, GreetingBytes)
	b[0] = 0xFF
	b[signatureEndAt] = 0x7F
	b[majorAt] = g.Major
	b[minorAt] = g.Minor
	copy(b[mechanismAt:asServerAt], g.Mechanism)
	if g.AsServer {
		b[asServerAt] = 1
	}
	return b
}

// ParseGreeting decodes the greeting at the start of b. While b is too short, complete is false. Another protocol
// fails at the first byte that gives it away, since its peer may never send a greeting's worth.
func ParseGreeting(b []byte) (g Greeting, complete bool, err error) {
	wrongStart := len(b) > 0 && b[0] != 0xFF
	wrongEnd := len(b) > signatureEndAt && b[signatureEndAt] != 0x7F
	if wrongStart || wrongEnd {
		return g, false, fmt.Errorf("the peer is not a ZeroMQ socket: it began with %q", b[:min(len(b), majorAt)])
	}
	if len(b) > majorAt && b[majorAt] < 3 {
		return g, false, fmt.Errorf("the peer speaks a ZMTP older than 3.0 (revision %d); it needs libzmq 4 or later",
			b[majorAt])
	}
	if len(b) < GreetingBytes {
		return g, false, nil
	}
	return Greeting{
		Major:     b[majorAt],
		Minor:     b[minorAt],
		Mechanism: string(bytes.TrimRight(b[mechanismAt:asServerAt], "\x00")),
		AsServer:  b[asServerAt] != 0,
	}, true, nil
}
