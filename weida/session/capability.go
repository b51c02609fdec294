package session

import "slices"

// PeerHas reports whether the peer has listed a code in its Options.Capabilities. Negotiation must be complete.
func (c *Conn) PeerHas(code uint64) bool { return slices.Contains(c.peerCapabilities, code) }

// Has reports whether the consumer has listed a code in its Options.Capabilities.
func (c *Consumer) Has(code uint64) bool { return c.conn.PeerHas(code) }
