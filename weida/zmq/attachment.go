package zmq

import (
	"context"
	"fmt"
	"slices"
	"sync"
)

// attachment is the result of one call of Bind or Connect. It owns that endpoint's connections.
type attachment struct {
	names   []string // the endpoint as it was given, and as it was bound
	isBound bool

	lifetime context.Context // ends after lingering
	end      context.CancelFunc
	tasks    sync.WaitGroup

	// removal collects the losses for the Disconnect or Unbind that is under way, and is otherwise nil. The socket's
	// mutex guards it.
	removal *losses
}

// Disconnect undoes each Connect to an endpoint. The peer gets no new messages. For those that it has yet to read,
// Disconnect waits and returns errors as Close does. Messages in the receive queue can still be received.
func (s *socket) Disconnect(endpoint string) error {
	if err := s.remove(endpoint, false); err != nil {
		return fmt.Errorf("disconnect from %q: %w", endpoint, err)
	}
	return nil
}

// Unbind undoes Bind, and ends the connections that the endpoint has accepted, as Disconnect does. It takes the
// endpoint that Bind was given or has returned. The address is free when Unbind returns.
func (s *socket) Unbind(endpoint string) error {
	if err := s.remove(endpoint, true); err != nil {
		return fmt.Errorf("unbind %q: %w", endpoint, err)
	}
	return nil
}

func (s *socket) addAttachmentLocked(a *attachment) {
	a.lifetime, a.end = context.WithCancel(s.lifetime)
	s.attachments = append(s.attachments, a)
}

func (s *socket) removeAttachmentLocked(a *attachment) {
	s.attachments = slices.DeleteFunc(s.attachments, func(other *attachment) bool { return other == a })
	s.readable.fire()
	s.writable.fire()
}

// spawn starts a goroutine that both Close and the attachment's removal wait for.
func (s *socket) spawn(a *attachment, task func()) {
	a.tasks.Add(1)
	s.tasks.Go(func() {
		defer a.tasks.Done()
		task()
	})
}

func (s *socket) remove(endpoint string, isBound bool) error {
	lost := new(losses)
	removed, err := s.beginRemoval(endpoint, isBound, lost)
	if err != nil {
		return err
	}
	isFinished := s.linger(func(p *pipe) bool { return p.origin.removal == lost })
	for _, a := range removed {
		a.end()
		a.tasks.Wait()
	}
	return lost.explain(isFinished, s.options.Linger)
}

// beginRemoval closes the attachments of an endpoint to new messages and new peers, and returns them.
func (s *socket) beginRemoval(endpoint string, isBound bool, lost *losses) ([]*attachment, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return nil, ErrClosed
	}
	var removed []*attachment
	for _, a := range s.attachments {
		if a.isBound == isBound && slices.Contains(a.names, endpoint) {
			removed = append(removed, a)
		}
	}
	if len(removed) == 0 {
		return nil, ErrUnknownEndpoint
	}
	for _, a := range removed {
		a.removal = lost
		s.removeAttachmentLocked(a)
	}
	for _, p := range s.pipes {
		p.out.filled.fire()
	}
	return removed, nil
}
