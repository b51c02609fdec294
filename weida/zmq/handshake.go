package zmq

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// handshake exchanges greetings, credentials and metadata. Once the peer has passed every check, it calls attach,
// whose error ends the connection in a way that lets the peer try again.
func (l *link) handshake(accepted bool, attach func(identity string) error) error {
	if err := l.conn.SetDeadline(time.Now().Add(l.options.HandshakeTimeout)); err != nil {
		return err
	}
	admit := func(peer zmtp.Peer) error {
		if err := l.check(peer, accepted); err != nil {
			return err
		}
		return attach(peer.Identity)
	}
	local := zmtp.Metadata{SocketType: string(l.kind), Identity: l.options.Identity}

	err := l.greet()
	if err == nil {
		l.cipher, err = l.options.Security.shake(&zmtp.Handshake{Channel: l, Local: local, Admit: admit}, accepted)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("the peer did not finish the handshake in %v", l.options.HandshakeTimeout)
	}
	if errors.Is(err, io.EOF) && !accepted {
		return fmt.Errorf("the peer left the handshake; check that its socket type and security match: %w", err)
	}
	if err != nil {
		return err
	}
	// This fails only if the connection has ended, and what the peer sent before that must still be read.
	_ = l.conn.SetDeadline(time.Time{})
	return nil
}

func (l *link) greet() error {
	ours := l.options.Security.greeting()
	// Both sides speak first, and an in-process connection has no buffer. If reading fails, the caller closes the
	// connection, which ends the write.
	written := make(chan error, 1)
	go func() {
		_, err := l.conn.Write(ours.Encode())
		written <- err
	}()
	theirs, err := l.readGreeting()
	if err != nil {
		return err
	}
	if err := <-written; err != nil {
		return err
	}
	if theirs.Mechanism != ours.Mechanism {
		return fmt.Errorf("the peer's security mechanism is %q, and this socket's is %s", theirs.Mechanism,
			ours.Mechanism)
	}
	if theirs.AsServer && ours.AsServer {
		return fmt.Errorf("both sides are %s servers; one must be the client", ours.Mechanism)
	}
	l.hasCommands = theirs.HasCommands()
	return nil
}

func (l *link) readGreeting() (zmtp.Greeting, error) {
	var received []byte
	for {
		next, err := l.in.ReadByte()
		if err != nil {
			return zmtp.Greeting{}, err
		}
		received = append(received, next)
		greeting, complete, err := zmtp.ParseGreeting(received)
		if complete || err != nil {
			return greeting, err
		}
	}
}

// check decides whether this socket talks to a peer.
func (l *link) check(peer zmtp.Peer, accepted bool) error {
	o := l.options
	if o.Authorize != nil && o.Security.serves(accepted) {
		client := Peer{
			Address:  l.conn.RemoteAddr(),
			Identity: peer.Identity,
			Username: peer.Username,
			Password: peer.Password,
		}
		if o.Security.mechanism == zmtp.Curve {
			client.PublicKey = peer.Key.Z85()
		}
		if err := o.Authorize(client); err != nil {
			return fmt.Errorf("%w: %v", &zmtp.Refusal{Reason: zmtp.ReasonUnauthorized}, err)
		}
	}
	if !slices.Contains(l.kind.peers(), kind(peer.SocketType)) {
		reason := fmt.Sprintf("a %s socket talks only to %v", l.kind, l.kind.peers())
		return fmt.Errorf("the peer's socket type is %.32q: %w", peer.SocketType, &zmtp.Refusal{Reason: reason})
	}
	return nil
}

// WriteCommand sends a command of the handshake.
func (l *link) WriteCommand(c zmtp.Command) error {
	return l.write(c.Append(nil))
}

// ReadCommand receives a command of the handshake.
func (l *link) ReadCommand() (zmtp.Command, error) {
	h, err := l.readHeader()
	if err != nil {
		return zmtp.Command{}, err
	}
	if !h.Command {
		return zmtp.Command{}, errors.New("the peer sent a message during the handshake")
	}
	if err := l.checkLimits(h); err != nil {
		return zmtp.Command{}, err
	}
	body, err := l.readBody(h)
	if err != nil {
		return zmtp.Command{}, err
	}
	return zmtp.ParseCommand(body)
}
