//go:build cluster

package cluster

import (
	"context"
	"errors"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// queueLink sends messages that leave one queue to the owner of another. It keeps its connection, because a
// handshake costs far more than a message. It is not safe for concurrent use.
type queueLink struct {
	node      *Node
	path      string
	url       string // of the owner that requester is connected to
	requester *weida.Requester
}

// send returns nil once the queue has stored m.
func (l *queueLink) send(ctx context.Context, m *broker.Message) error {
	if err := l.connect(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	err := sendToOwner(ctx, l.requester, broker.ForwardDeadLetter(m), m.Body)
	if err != nil && !errors.Is(err, weida.ErrRejected) {
		l.close()
	}
	return err
}

func (l *queueLink) connect(ctx context.Context) error {
	n := l.node
	status := n.Status(l.path)
	owner, exists := n.member(status.Owner)
	if !exists || status.Phase != Ready {
		return errNoOwner
	}
	url := n.address(owner, l.path)
	if l.requester != nil && l.url == url && l.requester.PeerCount() > 0 {
		return nil
	}
	l.close()
	l.url = url
	l.requester = n.runtime.Requester(n.clientTLS())
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return l.requester.Connect(ctx, url)
}

func (l *queueLink) close() {
	if l.requester != nil {
		_ = l.requester.Close() // it always returns nil
		l.requester = nil
	}
}

// sendToQueue sends messages to a queue, in order. It returns how many are stored there.
func (n *Node) sendToQueue(ctx context.Context, to string, messages []*broker.Message) (int, error) {
	link := queueLink{node: n, path: to}
	defer link.close()
	for i, m := range messages {
		if err := link.send(ctx, m); err != nil {
			return i, err
		}
	}
	return len(messages), nil
}
