package brokerd

import (
	"fmt"
	"os/user"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/weir-agent/weir/weida"
)

// wildcard is the list entry that matches every peer that can connect.
const wildcard = "*"

// peerList is an access list of key fingerprints and local users.
type peerList struct {
	all  bool
	keys map[weida.Fingerprint]bool
	uids map[uint32]bool
}

// parsePeers reads the entries of queue.publish or queue.consume.
func parsePeers(list []string) (peerList, error) {
	p := peerList{keys: map[weida.Fingerprint]bool{}, uids: map[uint32]bool{}}
	for _, text := range list {
		if text == wildcard {
			p.all = true
			continue
		}
		if strings.HasPrefix(text, "sha256:") {
			key, err := weida.ParseFingerprint(text)
			if err != nil {
				return p, fmt.Errorf("%q: %w", text, err)
			}
			p.keys[key] = true
			continue
		}
		u, err := user.Lookup(text)
		if err != nil {
			return p, fmt.Errorf("%q is neither a fingerprint (sha256:…) nor a user of this machine", text)
		}
		uid, err := strconv.ParseUint(u.Uid, 10, 32)
		if err != nil {
			return p, fmt.Errorf("user %s has the id %q", text, u.Uid)
		}
		p.uids[uint32(uid)] = true
	}
	return p, nil
}

func (p peerList) has(peer weida.PeerIdentity) bool {
	if key, ok := peer.Fingerprint(); ok {
		return p.all || p.keys[key]
	}
	uid, local := peer.LocalUser()
	return p.all || local && p.uids[uid]
}

// consumerKeys has the keys that the consume list of any queue names. It is safe for concurrent use.
type consumerKeys struct {
	keys atomic.Pointer[map[weida.Fingerprint]bool]
}

// set replaces the keys by those among the entries of the lists.
func (c *consumerKeys) set(entries []string) {
	keys := map[weida.Fingerprint]bool{}
	for _, text := range entries {
		if key, err := weida.ParseFingerprint(text); err == nil {
			keys[key] = true
		}
	}
	c.keys.Store(&keys)
}

func (c *consumerKeys) has(peer weida.PeerIdentity) bool {
	key, hasKey := peer.Fingerprint()
	keys := c.keys.Load()
	return hasKey && keys != nil && (*keys)[key]
}

// rights returns the queue's authorization functions. By default, any peer that can connect may publish unless it is
// one of the consumers, and only peers on the Unix socket, which run as the broker's user, may consume.
func (q *Queue) rights(consumers *consumerKeys) (publish, consume func(weida.PeerIdentity) bool, err error) {
	publish = func(peer weida.PeerIdentity) bool { return !consumers.has(peer) }
	if len(q.Publish) > 0 {
		p, err := parsePeers(q.Publish)
		if err != nil {
			return nil, nil, fmt.Errorf("publish: %w", err)
		}
		publish = p.has
	}
	if len(q.Consume) == 0 {
		return publish, func(peer weida.PeerIdentity) bool { _, local := peer.LocalUser(); return local }, nil
	}
	p, err := parsePeers(q.Consume)
	if err != nil {
		return nil, nil, fmt.Errorf("consume: %w", err)
	}
	return publish, p.has, nil
}
