// Package cluster replicates weida queues across machines. It requires -tags cluster, because the
// embedded NATS server that replicates the logs doubles the size of the binary.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
//	producer / consumer ── weida ──▶ any node
//
//	proxy       serves every queue's path on every node and forwards traffic to the owner
//	broker      the unmodified weida/broker, with one Broker per owned queue
//	store       a broker.PagedStore on a replicated stream, with one or more messages per step
//	control     creates, updates and deletes streams to match the resources
//	connectors  runs the connectors of the owned queues (package connector)
//	engine      the NATS server: conditional appends, a key-value bucket and leader election
//
// # Ownership
//
// The owner of a queue is the leader of its stream's Raft group. There are no leases and no clocks.
//
//	not leader ──elected──▶ load: append a fence, index the log up to it
//	     ▲                    │ done: claim the path, write the status
//	     │                    ▼
//	     └──lost or fenced── serve
//
// Before a planned handover, the owner stops deliveries, and recalls the leases under which the proxies
// forward to it (package lease). The preparation takes at most 6 s. A proxy holds a request for 2 s while
// the queue has no owner, and then refuses it, so that the client retries.
//
// Each append is conditional on the stream's last sequence. Once a new owner has appended its
// fence, the old owner's appends fail, so it cannot confirm anything.
//
// # Results of an append
//
//	reply                 handling
//	stored                A quorum has synced the message.
//	none, or no leader    Retry with the same sequence for as long as the queue is served.
//	wrong last sequence   Read the message at the intended sequence. If it is this append and
//	                      is the newest, it is stored. Otherwise the queue has a new owner and
//	                      the outcome of the whole step is unknown.
//	stream full           The message is not stored. Changes fully contained in earlier
//	                      messages of the step stay stored. Only a stream that an earlier
//	                      release has configured has a size limit.
//
// # Resources
//
// The bucket "weida" holds queue.ID (Queue, written by the administrator), status.ID (Status,
// written by the owner, or by control if there is no owner) and node.NAME (Member, written by that
// node). ID is a digest of the path. A connector has connector.NAME (Connector), notes.NAME and
// status.connector.NAME. A queue is ready when its status has the current generation and the phase
// Ready. The key id holds a random name for the cluster.
//
// # Where to look
//
//   - proxy.go: permissions, and forwarding producers to a queue's owner.
//   - relay.go: relaying consumers.
//   - store.go: fencing the previous owner.
//   - capacity.go: whether a queue fits.
//   - lease.go: a planned handover.
package cluster
