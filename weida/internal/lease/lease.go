// Package lease defines how the owner of a queue stops the other nodes of a cluster from forwarding to it, so that a
// planned handover refuses no message. A node forwards only while it holds a lease:
//
//	step      the node                                    the owner
//	acquire   sends a request with Extension              replies with one byte, and keeps the reply open
//	recall    starts no new message or subscription       aborts the reply
//	release   finishes the messages that it has begun,    has queued all earlier one-way messages, because those
//	          then sends a one-way message with Extension of one link are handled in order
//
// An owner that has recalled its leases refuses new ones. A lease also ends with its link.
package lease

const (
	// Capability is listed by a node that grants leases.
	Capability = 0x77656906
	// Extension holds a name that tells the leases of one link apart.
	Extension = 71
)
