package zmtp

import (
	"bytes"
	"encoding/binary"
	"errors"
	"strings"
	"time"
)

// The commands that may follow the handshake.
const (
	Ping      = "PING"
	Pong      = "PONG"
	Subscribe = "SUBSCRIBE"
	Cancel    = "CANCEL"
)

const (
	ttlBytes        = 2
	ttlUnit         = 100 * time.Millisecond
	maxContextBytes = 16
)

// Command is a frame for the peer's ZeroMQ library, not for its application.
type Command struct {
	Name string
	Data []byte
}

// ParseCommand decodes the body of a command's frame. Data points into body.
func ParseCommand(body []byte) (Command, error) {
	// The PLAIN server of libzmq 4.3 spells ERROR like this. Its clients must still learn that they were refused.
	if data, ok := bytes.CutPrefix(body, []byte("^RROR")); ok {
		return Command{Name: failure, Data: data}, nil
	}
	name, data, ok := cutShort(body)
	if !ok || name == "" {
		return Command{}, errors.New("a command has no name")
	}
	return Command{Name: name, Data: data}, nil
}

// Append appends the command's frame to b.
func (c Command) Append(b []byte) []byte {
	b = Header{Command: true, Size: uint64(1 + len(c.Name) + len(c.Data))}.Append(b)
	b = appendShort(b, c.Name)
	return append(b, c.Data...)
}

// NewPing returns a PING that sets the peer no time limit.
func NewPing() Command {
	return Command{Name: Ping, Data: make([]byte, ttlBytes)}
}

// AnswerPing returns the PONG for a PING, and the time within which the peer promises more traffic, or 0.
func AnswerPing(ping Command) (pong Command, ttl time.Duration, err error) {
	if len(ping.Data) < ttlBytes {
		return pong, 0, errors.New("a PING has no time to live")
	}
	ttl = time.Duration(binary.BigEndian.Uint16(ping.Data)) * ttlUnit
	context := ping.Data[ttlBytes:]
	return Command{Name: Pong, Data: context[:min(len(context), maxContextBytes)]}, ttl, nil
}

// Metadata has the properties of a peer that this library uses.
type Metadata struct {
	SocketType string
	Identity   string
}

func (m Metadata) encode() []byte {
	b := appendProperty(nil, "Socket-Type", m.SocketType)
	if m.Identity != "" {
		b = appendProperty(b, "Identity", m.Identity)
	}
	return b
}

func appendProperty(b []byte, name, value string) []byte {
	b = appendShort(b, name)
	b = binary.BigEndian.AppendUint32(b, uint32(len(value)))
	return append(b, value...)
}

// parseMetadata decodes a list of properties, and skips those that it does not know.
func parseMetadata(b []byte) (Metadata, error) {
	const sizeBytes = 4
	var m Metadata
	for len(b) > 0 {
		name, rest, ok := cutShort(b)
		if !ok || name == "" || len(rest) < sizeBytes {
			return m, errors.New("the peer's metadata has an invalid name")
		}
		size := binary.BigEndian.Uint32(rest)
		rest = rest[sizeBytes:]
		if uint64(size) > uint64(len(rest)) {
			return m, errors.New("the peer's metadata ends within a value")
		}
		switch strings.ToLower(name) {
		case "socket-type":
			m.SocketType = string(rest[:size])
		case "identity":
			m.Identity = string(rest[:size])
		}
		b = rest[size:]
	}
	if len(m.Identity) > MaxShortBytes {
		return m, errors.New("the peer's identity is longer than 255 bytes")
	}
	return m, nil
}

// MaxShortBytes limits the strings whose length is one byte: names, identities and credentials.
const MaxShortBytes = 255

func appendShort(b []byte, s string) []byte {
	b = append(b, byte(len(s)))
	return append(b, s...)
}

func cutShort(b []byte) (s string, rest []byte, ok bool) {
	if len(b) == 0 || len(b) <= int(b[0]) {
		return "", nil, false
	}
	end := 1 + int(b[0])
	return string(b[1:end]), b[end:], true
}
