package session

import (
	"slices"

	"github.com/weir-agent/weir/weida/linkgroup"
)

// PeerHas reports whether the peer has listed a code in its Options.Capabilities. Negotiation must be complete.
func (c *Conn) PeerHas(code uint64) bool { return slices.Contains(c.peerCapabilities, code) }

// Has reports whether the consumer has listed a code in its Options.Capabilities.
func (c *Consumer) Has(code uint64) bool { return c.conn.PeerHas(code) }

// PeerGroup returns the peer's group code, or 0. Negotiation must be complete.
func (c *Conn) PeerGroup() uint64 { return linkgroup.Find(c.peerCapabilities) }

// Group returns a code that all links of the same consumer share, or 0 if it announces none
// (docs/weida/protocol.md, "Groups").
func (c *Consumer) Group() uint64 { return c.conn.PeerGroup() }
