// Package zmq is a ZeroMQ library without cgo. It speaks ZMTP 3.1 and 3.0 over TCP, Unix sockets and in process,
// with the security mechanisms NULL, PLAIN and CURVE. It is independent of the rest of weida.
//
// Each socket type is a Go type that has only the methods of its pattern:
//
//	request and reply      [Req] and [Rep], or [Dealer] and [Router] without the lockstep
//	publish and subscribe  [Pub] and [Sub], or [XPub] and [XSub] in a [Proxy]
//	pipeline               [Push] and [Pull]
//	one peer               [Pair]
//
// Any socket can bind and connect, to any number of endpoints. Its methods are safe for concurrent use.
//
// A message is one or more frames, and arrives whole or not at all. Send copies the frames into a queue, so the
// caller may reuse them. The frames that Receive returns belong to the caller.
//
// ZeroMQ has no acknowledgements: the messages in transit when a connection ends are lost. docs/weida/zeromq.md is the
// guide.
//
// # Where to look
//
//   - link.go: the framing of one connection.
//   - session.go, socket.go: how messages move between a connection and a socket's queues.
package zmq

import (
	"errors"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

var (
	// ErrClosed is returned by the methods of a closed socket.
	ErrClosed = errors.New("the socket is closed")
	// ErrRefused means that a server has refused this socket's credentials or type. The socket does not connect to
	// that endpoint again. Once it has no endpoint left, Send and Receive return the error instead of waiting.
	ErrRefused = zmtp.ErrRefused
	// ErrState means that Send and Receive of a REQ or REP socket were not called in turn.
	ErrState = errors.New("a REQ or REP socket must send and receive in turn")
	// ErrNoReply means that the connection ended after a request was written. The peer may have processed it.
	ErrNoReply = errors.New("the connection ended before the reply arrived")
	// ErrUnroutable means that a ROUTER socket did not send a message, because its peer is absent or not keeping up.
	ErrUnroutable = errors.New("the message cannot be routed")
	// ErrSkipped means that [Conn.Receive] has skipped an invalid message. The connection is still usable.
	ErrSkipped = errors.New("a message was skipped")
	// ErrNoMessage means that TryReceive has found no message.
	ErrNoMessage = errors.New("no message is waiting")
	// ErrUnknownEndpoint means that Disconnect or Unbind has found nothing to undo.
	ErrUnknownEndpoint = errors.New("the socket does not have this endpoint")

	errNoFrames = errors.New("a message needs at least one frame")
)

// Socket is what all socket types have in common.
type Socket interface {
	Bind(endpoint string) (string, error)
	Connect(endpoint string) error
	Close() error
}

// kind is a socket type, by its name on the wire.
type kind string

// peers returns the types that a socket can talk to, or nil if k is not a type.
func (k kind) peers() []kind {
	switch k {
	case "REQ":
		return []kind{"REP", "ROUTER"}
	case "REP":
		return []kind{"REQ", "DEALER"}
	case "DEALER":
		return []kind{"REP", "DEALER", "ROUTER"}
	case "ROUTER":
		return []kind{"REQ", "DEALER", "ROUTER"}
	case "PUB", "XPUB":
		return []kind{"SUB", "XSUB"}
	case "SUB", "XSUB":
		return []kind{"PUB", "XPUB"}
	case "PUSH":
		return []kind{"PULL"}
	case "PULL":
		return []kind{"PUSH"}
	case "PAIR":
		return []kind{"PAIR"}
	}
	return nil
}

// queuesAhead reports whether a socket queues messages for an endpoint while it is not connected to it. The other
// types address a connection: by its identity, its request or its subscriptions.
func (k kind) queuesAhead() bool {
	return k == "PUSH" || k == "DEALER" || k == "REQ" || k == "PAIR"
}

// reportsLastSend reports whether Close covers the time since the last Send. A REQ socket reports a loss from Receive,
// and the other types are specified to drop the messages of a peer that has left.
func (k kind) reportsLastSend() bool {
	return k == "PUSH" || k == "DEALER" || k == "PAIR"
}

func (k kind) publishes() bool {
	return k == "PUB" || k == "XPUB"
}
