// Package weida is a messaging library built on QUIC streams. It provides two kinds of transfer and
// a few messaging patterns that route them.
//
// A one-way transfer is a unidirectional stream carrying a header and a payload of any length. An
// exchange is a bidirectional stream carrying a request in one direction and a reply or an error in
// the other, possibly at the same time. Forty bytes and forty gigabytes are sent the same way, and
// a payload is only buffered in full if you call Collect.
//
// # Patterns
//
// The bound side registers paths with a Listener. The dialling side connects to one or more
// addresses and uses them round-robin.
//
//	bound      dialling    traffic
//	Puller     Pusher      one-way transfers
//	Replier    Requester   exchanges
//	Publisher  Subscriber  a copy of each message to every subscriber of its topic
//	BoundPair  DialledPair one-way transfers in both directions between exactly two peers
//	Replier    Surveyor    one exchange with each peer, with a deadline
//	BusMember  BusMember   a copy of each message to every member the sender dialled
//	Acceptor   Peer        both kinds of transfer, with no pattern
//
// Package weida/queue has the clients of a broker's durable queues, and package weida/weidaraft a
// transport for hashicorp/raft.
//
// A Listener is a namespace of paths, reachable through any number of bindings. Paths are opaque
// and only compared for equality.
//
//	rt, err := weida.NewRuntime(weida.Options{})
//	listener := rt.Listener()
//	replier, err := listener.Replier("/greet")
//	binding, err := listener.BindQUIC(":7443", weida.ServerTLS{Identity: id})
//
//	requester := rt.Requester(weida.ClientTLS{})
//	err = requester.Connect(ctx, "weida://"+id.Fingerprint().String()+"@host:7443/greet")
//	reply, err := requester.Request(ctx, weida.Meta{}, []byte("Ada"))
//
// # Authentication
//
// Over QUIC, a peer is identified by the fingerprint of its key. An address can pin the expected
// fingerprint. Otherwise a Trust lists the accepted fingerprints and certificate authorities. No
// other peer is accepted, and verification cannot be disabled. IncomingMeta.Peer is the sender's
// identity as authenticated by the handshake.
//
// # Local transports
//
// Runtimes in one process that share Options.Buses connect through BindInproc and
// weida+inproc://bus/path; these peers have no identity. Processes on one machine connect through
// BindUnix and weida+unix://<percent-encoded path>/path, and the kernel identifies the peer.
//
// Local transports do not use TLS and ignore the endpoint's ClientTLS. A receipt completes as soon
// as the transfer is finished. Over a socket, a refusal carries no code and fails the next write
// with ErrCanceled. There is no fallback from one scheme to another.
//
// # Outcomes
//
//   - Send, Finish and Respond return once the last byte has been handed to the link. The peer may
//     not have received anything yet.
//   - Receipt.Wait returns nil once the peer's transport has the whole transfer. The peer's
//     application may not have read it, and may even refuse it.
//   - A reply, or an error in its place, comes from the peer's application. Use a Requester if you
//     need to know the outcome.
//   - Cursors tracks the progress the receiver claims, if the sender requested a report and the
//     receiver sends one.
//
// IsDefinite reports whether a failed operation is known to have had no effect and is safe to
// retry. It is false for ErrIndeterminate and ErrNoReply.
//
// # Drops, ordering and duplicates
//
// Publisher and BusMember never block. Each receiver has a bounded queue, and a copy that does not
// fit is dropped and counted without affecting other receivers.
//
// If both peers offer ordering in Options.Offered, one-way transfers carry sequence numbers.
// OrderDetect reports gaps in IncomingMeta.Gap. OrderReassemble holds a transfer back until its
// predecessors arrive, a short timeout expires or too many are held. DedupBounded discards
// duplicates. A guarantee that only one peer offers is not in effect; set Options.Required to
// refuse such links.
//
// # Ending a transfer
//
// An outgoing transfer ends with Finish or Cancel, an incoming transfer with io.EOF or Close, and a
// request with a reply, a refusal or Close. Cancellations and refusals are sent to the peer
// immediately, and an interrupted payload never ends in io.EOF. Canceling the context that opened a
// transfer cancels the transfer.
//
// # Reconnecting
//
// A lost link is redialled with exponential backoff, by default forever, and the peer must present
// the same key. In the meantime Open blocks and Pusher.Send buffers messages in an outbox. Data
// already written to the lost link is not resent. Events reports losses and reconnects.
package weida
