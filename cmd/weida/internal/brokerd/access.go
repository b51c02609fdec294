package brokerd

import (
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/peers"
)

// access says who may connect, publish and consume. A reload changes it, also for open links.
type access struct {
	table   *peers.Table
	lists   atomic.Pointer[queueLists]
	runtime atomic.Pointer[weida.Runtime]
}

// queueLists has the publish and consume settings of each queue, by its path and the right.
type queueLists map[[2]string]func(weida.PeerIdentity) bool

func (c *Config) lists() (queueLists, error) {
	var entries []string
	for _, q := range c.Queues {
		entries = append(entries, q.Consume...)
	}
	consumers := new(consumerKeys)
	consumers.set(entries)
	lists := queueLists{}
	for _, q := range c.Queues {
		publish, consume, err := q.rights(consumers)
		if err != nil {
			return nil, fmt.Errorf("queue %s: %w", q.Path, err)
		}
		lists[[2]string{q.Path, peers.Publish}] = publish
		lists[[2]string{q.Path, peers.Consume}] = consume
	}
	return lists, nil
}

func (c *Config) peers() peers.Config {
	if !c.onNetwork() {
		return peers.Config{}
	}
	return c.Trust.peers()
}

func newAccess(c *Config, log *slog.Logger) (*access, error) {
	table, err := peers.New(c.peers(), "trust.peers", log)
	if err != nil {
		return nil, fmt.Errorf("trust: %w", err)
	}
	lists, err := c.lists()
	a := &access{table: table}
	a.lists.Store(&lists)
	return a, err
}

// guard makes rt the runtime whose links a reload may close.
func (a *access) guard(rt *weida.Runtime) {
	a.runtime.Store(rt)
	a.table.Guard(rt)
}

// allow returns the check for a right on a configured queue.
func (a *access) allow(right, path string) func(weida.PeerIdentity) bool {
	return a.table.Allow(right, path, func(peer weida.PeerIdentity) bool {
		return (*a.lists.Load())[[2]string{path, right}](peer)
	})
}

// update applies c, which has the same queues.
func (a *access) update(c *Config) error {
	lists, err := c.lists()
	if err != nil {
		return err
	}
	if err := a.table.Update(c.peers()); err != nil {
		return fmt.Errorf("trust: %w", err)
	}
	before := *a.lists.Swap(&lists)
	rt := a.runtime.Load()
	if rt == nil {
		return nil
	}
	// Each message of a producer is checked, but a subscription only when it begins.
	rt.Expel(peers.Changed, func(peer weida.PeerIdentity) bool {
		return slices.ContainsFunc(c.Queues, func(q Queue) bool {
			consume := [2]string{q.Path, peers.Consume}
			return before[consume](peer) && !lists[consume](peer)
		})
	})
	return nil
}

// withRights returns the running queues with the publish and consume settings that next has for them.
func withRights(running, next []Queue) []Queue {
	queues := slices.Clone(running)
	for i := range queues {
		if j := slices.IndexFunc(next, func(q Queue) bool { return q.Path == queues[i].Path }); j >= 0 {
			queues[i].Publish = next[j].Publish
			queues[i].Consume = next[j].Consume
		}
	}
	return queues
}
