package zmtp

import (
	"errors"
	"fmt"
)

// The commands of the handshakes.
const (
	hello    = "HELLO"
	welcome  = "WELCOME"
	initiate = "INITIATE"
	ready    = "READY"
	failure  = "ERROR"
)

// The reasons of an ERROR that libzmq understands: the status codes of its authentication protocol (RFC 27).
const (
	ReasonTemporary    = "300"
	ReasonUnauthorized = "400"
)

// Refusal is an ERROR command. It tells a client not to try again with the same credentials.
type Refusal struct {
	Reason string // at most MaxShortBytes
}

func (r *Refusal) Error() string {
	if r.Reason == ReasonUnauthorized {
		return "not authorized"
	}
	return fmt.Sprintf("%q", r.Reason)
}

// Channel carries the commands of a handshake.
type Channel interface {
	WriteCommand(Command) error
	ReadCommand() (Command, error)
}

// Peer is what a handshake has learned about the other side.
type Peer struct {
	Metadata
	Username, Password string // of a PLAIN client
	Key                Key    // the permanent public key of a CURVE client
}

// Handshake follows the greetings. It has one method for each side of each mechanism.
type Handshake struct {
	Channel Channel
	Local   Metadata
	// Admit decides on the peer. A server calls it before it says READY, so a refused client has sent no message
	// yet. If the error wraps a *Refusal, the server sends that.
	Admit func(Peer) error
}

// NullClient is the side that connected.
func (h *Handshake) NullClient() error {
	metadata, err := h.ask(Command{ready, h.Local.encode()}, ready)
	if err != nil {
		return err
	}
	return h.admitServer(metadata)
}

// NullServer is the side that accepted the connection.
func (h *Handshake) NullServer() error {
	metadata, err := h.expect(ready)
	if err != nil {
		return err
	}
	if err := h.admitClient(Peer{}, metadata); err != nil {
		return err
	}
	return h.Channel.WriteCommand(Command{ready, h.Local.encode()})
}

// PlainClient sends credentials of at most MaxShortBytes each.
func (h *Handshake) PlainClient(username, password string) error {
	credentials := appendShort(appendShort(nil, username), password)
	if _, err := h.ask(Command{hello, credentials}, welcome); err != nil {
		return err
	}
	metadata, err := h.ask(Command{initiate, h.Local.encode()}, ready)
	if err != nil {
		return err
	}
	return h.admitServer(metadata)
}

// PlainServer decides on the credentials only once it has the client's metadata too.
func (h *Handshake) PlainServer() error {
	credentials, err := h.expect(hello)
	if err != nil {
		return err
	}
	username, rest, hasUsername := cutShort(credentials)
	password, rest, hasPassword := cutShort(rest)
	if !hasUsername || !hasPassword || len(rest) > 0 {
		return errors.New("the peer's HELLO is not a user name and a password")
	}
	metadata, err := h.ask(Command{Name: welcome}, initiate)
	if err != nil {
		return err
	}
	if err := h.admitClient(Peer{Username: username, Password: password}, metadata); err != nil {
		return err
	}
	return h.Channel.WriteCommand(Command{ready, h.Local.encode()})
}

func (h *Handshake) admitServer(metadata []byte) error {
	m, err := parseMetadata(metadata)
	if err != nil {
		return err
	}
	return h.Admit(Peer{Metadata: m})
}

func (h *Handshake) admitClient(client Peer, metadata []byte) error {
	var err error
	client.Metadata, err = parseMetadata(metadata)
	if err != nil {
		return err
	}
	err = h.Admit(client)
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		// The connection is about to close, so it does not matter whether the client hears why.
		_ = h.Channel.WriteCommand(Command{failure, appendShort(nil, refusal.Reason)})
	}
	return err
}

// ask sends a command, and returns the data of the answer.
func (h *Handshake) ask(c Command, answer string) ([]byte, error) {
	if err := h.Channel.WriteCommand(c); err != nil {
		return nil, err
	}
	return h.expect(answer)
}

// ErrRefused is wrapped by the error of a handshake that the peer has ended for good.
var ErrRefused = errors.New("the peer refused the connection")

func (h *Handshake) expect(name string) ([]byte, error) {
	c, err := h.Channel.ReadCommand()
	if err != nil {
		return nil, err
	}
	if c.Name == name {
		return c.Data, nil
	}
	if c.Name != failure {
		return nil, fmt.Errorf("the peer sent the command %q instead of %s", c.Name, name)
	}
	reason, _, _ := cutShort(c.Data)
	if reason == ReasonTemporary {
		return nil, errors.New("the peer cannot check credentials at the moment")
	}
	return nil, fmt.Errorf("%w: %w", ErrRefused, &Refusal{reason})
}
