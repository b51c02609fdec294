package weidasource

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida"
)

// SharedKey is a key that several machines use at once.
type SharedKey struct {
	Key, Name string
	Addresses []string
}

// minLinkAge is how old a link must be to count. An edge whose hub is slow dials a second link, and then closes one of
// the two. Until the hub has caught up with their packets, both seem live.
const minLinkAge = 5 * time.Second

// sharedKeys finds the keys that have several live links. An edge that has crashed leaves a dead link behind, so a link
// counts only once it has received bytes after the newest one began. It is safe for concurrent use.
type sharedKeys struct {
	mu       sync.Mutex
	received map[overlap]uint64 // when the overlap was first seen
}

// overlap is a link at a time when its key has others.
type overlap struct {
	remote        string
	since, newest time.Time
}

// find returns the addresses of each shared key.
func (k *sharedKeys) find(links []weida.ConnectionStats) map[weida.PeerIdentity][]string {
	type path struct {
		peer    weida.PeerIdentity
		network string // one machine may have a link over UDP and one over TCP
	}
	byPath := map[path][]*weida.ConnectionStats{}
	for i, link := range links {
		if !link.Dialled && link.Remote != nil && time.Since(link.Since) >= minLinkAge {
			p := path{link.Peer, link.Remote.Network()}
			byPath[p] = append(byPath[p], &links[i])
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	before := k.received
	k.received = map[overlap]uint64{}
	shared := map[weida.PeerIdentity][]string{}
	for p, links := range byPath {
		if len(links) == 1 {
			continue
		}
		if live := k.liveLocked(links, before); len(live) > max(1, len(shared[p.peer])) {
			shared[p.peer] = live
		}
	}
	return shared
}

func (k *sharedKeys) liveLocked(links []*weida.ConnectionStats, before map[overlap]uint64) (addresses []string) {
	newest := slices.MaxFunc(links, func(a, b *weida.ConnectionStats) int { return a.Since.Compare(b.Since) })
	for _, link := range links {
		o := overlap{remote: link.Remote.String(), since: link.Since, newest: newest.Since}
		first, seen := before[o]
		if !seen {
			first = link.Transport.ReceivedBytes
		}
		k.received[o] = first
		if link.Transport.ReceivedBytes > first {
			addresses = append(addresses, o.remote)
		}
	}
	slices.Sort(addresses)
	return addresses
}

// SharedKeys returns the keys that several machines use although no entry says so, sorted by name. It needs two calls
// to find one, with a keep-alive of each machine between them.
func (s *Source) SharedKeys() (all []SharedKey) {
	for peer, addresses := range s.sharedKeys.find(s.runtime.Connections()) {
		if s.peers.IsShared(peer) {
			continue
		}
		all = append(all, SharedKey{Key: peer.String(), Name: s.peers.Name(peer), Addresses: addresses})
	}
	slices.SortFunc(all, func(a, b SharedKey) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
