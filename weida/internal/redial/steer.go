package redial

import (
	"context"

	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/steer"
)

// pickSteered is like pick, but leaves the choice to the steer.Func of ctx if there is one.
func (s *Peers) pickSteered(ctx context.Context) (c *session.Conn, path string, err error) {
	choose := steer.Of(ctx)
	for {
		c, path, err = s.pick(ctx)
		if err != nil || choose == nil {
			return c, path, err
		}
		targets := s.usable()
		if len(targets) == 0 {
			continue
		}
		links := make([]steer.Link, len(targets))
		for i, t := range targets {
			links[i] = steer.Link{URL: t.URL, ID: t.Conn}
		}
		i, err := choose(links)
		if err != nil {
			return nil, "", err
		}
		return targets[i].Conn, targets[i].Path, nil
	}
}

// usable returns the links that pick takes in turn.
func (s *Peers) usable() (targets []Target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	skipWeb := s.skipsWebLocked()
	for _, sl := range s.slots {
		if sl.usableLocked(skipWeb) {
			targets = append(targets, Target{sl.conn, sl.url, sl.addr.Path})
		}
	}
	return targets
}
