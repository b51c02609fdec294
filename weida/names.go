package weida

import (
	"github.com/weir-agent/weir/weida/identity"
	"github.com/weir-agent/weir/weida/message"
	"github.com/weir-agent/weir/weida/redial"
	"github.com/weir-agent/weir/weida/report"
	"github.com/weir-agent/weir/weida/sendqueue"
	"github.com/weir-agent/weir/weida/session"
)

// This file re-exports names from the subpackages, so applications only need to import weida.

// Identities, trust and addresses. See package identity.
type (
	// Fingerprint identifies a peer by its key.
	Fingerprint = identity.Fingerprint
	// Identity is a private key with its certificate.
	//
	// [identity.Identity] describes the methods CertificatePEM, Current, Fingerprint, GoString, LogValue,
	// PEM, ResetKey, String.
	Identity = identity.Identity
	// IdentityDir is an Identity stored in a directory.
	//
	// [identity.IdentityDir] describes the methods Current.
	IdentityDir = identity.IdentityDir
	// IdentitySource provides the current Identity.
	//
	// [identity.IdentitySource] describes the methods Current.
	IdentitySource = identity.IdentitySource
	// Trust determines which peers are accepted.
	//
	// [identity.Trust] describes the methods Digest, Equal, IsEmpty, WithAnchorFile, WithAnchors,
	// WithPins.
	Trust = identity.Trust
	// ClientTLS configures TLS for outgoing connections.
	//
	// [identity.ClientTLS] describes the fields Trust, Identity; and the methods Config.
	ClientTLS = identity.ClientTLS
	// ServerTLS configures TLS for incoming connections.
	//
	// [identity.ServerTLS] describes the fields Identity, ClientTrust; and the methods Config.
	ServerTLS = identity.ServerTLS
	// UntrustedError reports that a peer authenticated with an untrusted key.
	//
	// [identity.UntrustedError] describes the fields Fingerprint, Err; and the methods Error, Unwrap.
	UntrustedError = identity.UntrustedError
	// Address locates an endpoint.
	//
	// [identity.Address] describes the fields Carrier, Local, Pin, Pinned, Host, Port, Path; and the
	// methods Authority, String, WithPin.
	Address = identity.Address
	// Carrier is the kind of transport an address uses.
	//
	// [identity.Carrier] describes the methods Scheme.
	Carrier = identity.Carrier
)

// Address schemes and their carriers.
const (
	Scheme       = identity.Scheme
	SchemeInproc = identity.SchemeInproc
	SchemeUnix   = identity.SchemeUnix
	SchemePipe   = identity.SchemePipe
	SchemeWeb    = identity.SchemeWeb

	OverQUIC   = identity.OverQUIC
	OverInproc = identity.OverInproc
	OverUnix   = identity.OverUnix
	OverPipe   = identity.OverPipe
	OverWeb    = identity.OverWeb

	// MaxPathBytes is the maximum length of a path.
	MaxPathBytes = identity.MaxPathBytes
)

// GenerateIdentity generates a key and a certificate for names.
func GenerateIdentity(names ...string) (*Identity, error) { return identity.GenerateIdentity(names...) }

// IdentityFromFiles reads an identity from PEM files. Both may be the same file.
func IdentityFromFiles(chainFile, keyFile string) (*Identity, error) {
	return identity.IdentityFromFiles(chainFile, keyFile)
}

// IdentityFromPEM reads an identity from a certificate chain and its private key.
func IdentityFromPEM(chain, key []byte) (*Identity, error) {
	return identity.IdentityFromPEM(chain, key)
}

// OpenIdentityDir opens the identity in dir, creating one for names if none exists.
func OpenIdentityDir(dir string, names ...string) (*IdentityDir, error) {
	return identity.OpenIdentityDir(dir, names...)
}

// ParseFingerprint parses the output of Fingerprint.String.
func ParseFingerprint(s string) (Fingerprint, error) { return identity.ParseFingerprint(s) }

// TrustPins trusts the peers with these fingerprints.
func TrustPins(pins ...Fingerprint) Trust { return identity.TrustPins(pins...) }

// ParseAddress parses an address such as weida://host:7443/path.
func ParseAddress(s string) (Address, error) { return identity.ParseAddress(s) }

// CheckPath returns ErrInvalidEndpointPath if path is not a valid endpoint path.
func CheckPath(path string) error { return identity.CheckPath(path) }

// Transfer metadata. See package message.
type (
	// Meta is the metadata a sender attaches to a transfer.
	//
	// [message.Meta] describes the fields ContentType, ContentLen, Topic, Trace, Report, Achieved,
	// DeliveryAttempt, Extensions.
	Meta = message.Meta
	// IncomingMeta is the metadata of a received transfer.
	//
	// [message.IncomingMeta] describes the fields Endpoint, ContentType, ContentLen, Topic, Trace, Peer,
	// Sequence, Gap, Producer, Achieved, Report, DeliveryAttempt, Extensions, Guarantees; and the methods
	// Extension.
	IncomingMeta = message.IncomingMeta
	// Extension is an application-defined value in a Meta.
	Extension = message.Extension
	// Trace is a W3C trace context.
	//
	// [message.Trace] describes the fields TraceID, SpanID, Flags, State; and the methods IsZero,
	// Traceparent.
	Trace = message.Trace
	// Opt is a value that may be absent.
	Opt[T any] = message.Opt[T]
	// PeerIdentity is a peer's authenticated identity.
	PeerIdentity = message.PeerIdentity
	// Gap is a range of missing transfers.
	//
	// [message.Gap] describes the fields Expected, Seen; and the methods Missed.
	Gap = message.Gap
	// Guarantees holds the delivery properties that two peers negotiate.
	Guarantees = message.Guarantees
	// Level is a stage a message has reached, such as stored or processed.
	Level = message.Level
	// ReportOrder requests a report on a transfer.
	//
	// [message.ReportOrder] describes the fields Levels, FinalOnly.
	ReportOrder = message.ReportOrder
)

// Predefined levels, and the values applications may use in Guarantees.
const (
	LevelTransportReceipt = message.LevelTransportReceipt
	LevelAccepted         = message.LevelAccepted
	LevelStored           = message.LevelStored
	LevelReplicated       = message.LevelReplicated
	LevelProcessed        = message.LevelProcessed
	FirstApplicationLevel = message.FirstApplicationLevel

	OrderDetect     = message.OrderDetect
	OrderReassemble = message.OrderReassemble
	DedupBounded    = message.DedupBounded
	AckAccepted     = message.AckAccepted
	AckStored       = message.AckStored
	AckReplicated   = message.AckReplicated
	Written         = message.Written
	Flushed         = message.Flushed
)

// Some returns an Opt set to v.
func Some[T any](v T) Opt[T] { return message.Some(v) }

// NewTrace starts a new trace.
func NewTrace() Trace { return message.NewTrace() }

// ParseTraceparent parses a W3C traceparent. It fails with ErrTraceparent.
func ParseTraceparent(s string) (Trace, error) { return message.ParseTraceparent(s) }

// Options, transfers and requests. See package session.
type (
	// Options configures a Runtime.
	//
	// [session.Options] describes the fields Limits, MaxConnections, MaxConnectionsPerPeer, LinkMemory,
	// EndpointQueue, MaxResolvedAddresses, ConnectAttemptTimeout, ShutdownTimeout, Unordered, Offered,
	// Required, Reconnect, SendTimeout, OutboxMessages, OutboxBytes, OutboxFull, ReportBytes,
	// ReportInterval, Resolver, Buses, Log, OnRequest, DialFrom, DialWeb, WebIsFallback; and the methods
	// Local, QUIC.
	Options = session.Options
	// Limits bounds the resources one link can use.
	//
	// [session.Limits] describes the fields MaxHeaderBytes, MaxConcurrentUniStreams,
	// MaxConcurrentBidiStreams, StreamReceiveWindow, ConnectionReceiveWindow, KeepAlive, SilenceTimeout,
	// IdleTimeout, HandshakeTimeout, HelloTimeout, MaxSubscriptions, SubscriberBufferBytes,
	// MaxSequenceScopes, MaxReorderHold, MaxDedupEntries, MaxLocalStreams, MaxParkedReverse, NoReceipts.
	Limits = session.Limits
	// ReconnectPolicy controls how a lost link is redialled.
	//
	// [session.ReconnectPolicy] describes the fields Initial, Max, NoJitter, MaxAttempts,
	// StopOnPeerClosed, Never.
	ReconnectPolicy = session.ReconnectPolicy
	// OutboxFull selects a Pusher's behaviour when its outbox is full.
	OutboxFull = session.OutboxFull
	// Resolver returns the addresses of a host.
	Resolver = session.Resolver
	// Buses is a registry of in-process addresses that runtimes can share.
	Buses = session.Buses
	// RequestInfo describes a completed request.
	//
	// [session.RequestInfo] describes the fields Served, Path, Peer, Duration, Err.
	RequestInfo = session.RequestInfo
	// ConnectionStats describes a link.
	//
	// [session.ConnectionStats] describes the fields Peer, Remote, Dialled, Since, Working, Transport.
	ConnectionStats = session.ConnectionStats
	// Drained is the result of a drain.
	//
	// [session.Drained] describes the fields Delivered, Outstanding.
	Drained = session.Drained

	// OutgoingTransfer is a transfer to write.
	//
	// [session.OutgoingTransfer] describes the methods Cancel, Cursors, Done, Err, Finish, SendAll, Write.
	OutgoingTransfer = session.OutgoingTransfer
	// Receipt signals that the peer's transport has received a whole transfer.
	//
	// [session.Receipt] describes the methods Arrived, Discard, Wait.
	Receipt = session.Receipt
	// IncomingTransfer is a transfer to read.
	//
	// [session.IncomingTransfer] describes the methods Close, Collect, Gone, Hold, MaxHold, Meta, Peer,
	// Read, Release, Reporter, Settle.
	IncomingTransfer = session.IncomingTransfer
	// IncomingRequest is a request to answer.
	//
	// [session.IncomingRequest] describes the methods Body, Canceled, Close, Context, Fail, Meta, Refuse,
	// Reply, Respond, TakeBody.
	IncomingRequest = session.IncomingRequest
	// ReplyStream is a pending reply.
	//
	// [session.ReplyStream] describes the methods Close, Recv.
	ReplyStream = session.ReplyStream
	// Incoming is a transfer, request or event returned by an Acceptor.
	//
	// [session.Incoming] describes the fields Transfer, Request, Subscription; and the methods Peer.
	Incoming = session.Incoming
	// SubscriptionEvent notifies a queue of a change to a Consumer's subscriptions.
	//
	// [session.SubscriptionEvent] describes the fields Kind, Consumer, Filter, Limit.
	SubscriptionEvent = session.SubscriptionEvent
	// SubscriptionKind is the type of a SubscriptionEvent.
	SubscriptionKind = session.SubscriptionKind
	// Consumer is a peer subscribed to a queue.
	//
	// [session.Consumer] describes the methods Done, Guarantees, Open, Peer, Refuse, Silent.
	Consumer = session.Consumer
	// Drops counts copies that were not delivered.
	//
	// [sendqueue.Drops] describes the fields OverBytes, OverMessages, NoParkedConnection, Failed; and the
	// methods Total.
	Drops = sendqueue.Drops
)

// Values of OutboxFull and SubscriptionKind.
const (
	OutboxBlock  = session.OutboxBlock
	OutboxDrop   = session.OutboxDrop
	OutboxReject = session.OutboxReject

	Subscribed   = session.Subscribed
	Granted      = session.Granted
	Unsubscribed = session.Unsubscribed
	ConsumerGone = session.ConsumerGone
)

// Progress reports. See package report.
type (
	// Cursors tracks the progress reported by a transfer's receiver.
	//
	// [report.Cursors] describes the methods Changed, Close, ID, Offset, Snapshot, Wait.
	Cursors = report.Cursors
	// Reporter reports progress to a transfer's sender.
	//
	// [report.Reporter] describes the methods FinalOnly, Finish, Levels, Report.
	Reporter = report.Reporter
)

// Link events. See package redial.
type (
	// Events reads an endpoint's link events.
	//
	// [redial.Events] describes the methods Next.
	Events = redial.Events
	// PeerEvent is a Connected, Lost, Retrying, GaveUp or Missed.
	PeerEvent = redial.PeerEvent
	// Connected reports that a link is up.
	//
	// [redial.Connected] describes the fields URL, Peer, Guarantees.
	Connected = redial.Connected
	// Lost reports that a link was lost.
	//
	// [redial.Lost] describes the fields URL, Err.
	Lost = redial.Lost
	// Retrying reports that an address will be redialled after a delay.
	//
	// [redial.Retrying] describes the fields URL, Attempt, Delay.
	Retrying = redial.Retrying
	// GaveUp reports that an address will not be redialled.
	//
	// [redial.GaveUp] describes the fields URL, Reason, Attempts, Presented, Err.
	GaveUp = redial.GaveUp
	// Missed reports that the reader fell behind and missed events.
	//
	// [redial.Missed] describes the fields Count.
	Missed = redial.Missed
	// GiveUpReason is the reason redialling stopped.
	GiveUpReason = redial.GiveUpReason
)

// Values of GiveUpReason.
const (
	GaveUpPolicy      = redial.GaveUpPolicy
	GaveUpPeerChanged = redial.GaveUpPeerChanged
	GaveUpFailed      = redial.GaveUpFailed
)
