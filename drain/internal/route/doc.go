// Package route sorts records into streams, reads their order keys, and turns a sink's abilities and the operator's
// settings into limits for calls. It has no I/O and no clock.
//
// A Stream is the records that a sink treats alike, such as those of one tenant or one signal. At a hub, an ordered
// stream is divided further, into groups of senders. Each stream has an order.Rule.
//
// # State
//
// A Router remembers the number of each stream and the group of each sender. Its Keys have the seed of their hash.
// One Router serves all shards and the retry queue. Nothing is stored, so the numbers differ after a restart.
//
// # Invariants
//
//   - A record always gets the same Stream and the same order.ID from one Router, whether it was read from the log or
//     from the dead-letter store. All ordering depends on that.
//   - Memory is bounded. Streams beyond maxStreams share one number, and senders beyond senderGroups share groups.
//   - A record whose key is missing or unreadable has the zero order.ID, and keeps no order.
//
// # Where to look
//
//   - senders.go: the order for each edge.
package route
