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
	Identity = identity.Identity
	// IdentityDir is an Identity stored in a directory.
	IdentityDir = identity.IdentityDir
	// IdentitySource provides the current Identity.
	IdentitySource = identity.IdentitySource
	// Trust determines which peers are accepted.
	Trust = identity.Trust
	// ClientTLS configures TLS for outgoing connections.
	ClientTLS = identity.ClientTLS
	// ServerTLS configures TLS for incoming connections.
	ServerTLS = identity.ServerTLS
	// UntrustedError reports that a peer authenticated with an untrusted key.
	UntrustedError = identity.UntrustedError
	// Address locates an endpoint.
	Address = identity.Address
	// Carrier is the kind of transport an address uses.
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
	Meta = message.Meta
	// IncomingMeta is the metadata of a received transfer.
	IncomingMeta = message.IncomingMeta
	// Extension is an application-defined value in a Meta.
	Extension = message.Extension
	// Trace is a W3C trace context.
	Trace = message.Trace
	// Opt is a value that may be absent.
	Opt[T any] = message.Opt[T]
	// PeerIdentity is a peer's authenticated identity.
	PeerIdentity = message.PeerIdentity
	// Gap is a range of missing transfers.
	Gap = message.Gap
	// Guarantees holds the delivery properties that two peers negotiate.
	Guarantees = message.Guarantees
	// Level is a stage a message has reached, such as stored or processed.
	Level = message.Level
	// ReportOrder requests a report on a transfer.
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
	Options = session.Options
	// Limits bounds the resources one link can use.
	Limits = session.Limits
	// ReconnectPolicy controls how a lost link is redialled.
	ReconnectPolicy = session.ReconnectPolicy
	// OutboxFull selects a Pusher's behaviour when its outbox is full.
	OutboxFull = session.OutboxFull
	// Resolver returns the addresses of a host.
	Resolver = session.Resolver
	// Buses is a registry of in-process addresses that runtimes can share.
	Buses = session.Buses
	// RequestInfo describes a completed request.
	RequestInfo = session.RequestInfo
	// ConnectionStats describes a link.
	ConnectionStats = session.ConnectionStats
	// Drained is the result of a drain.
	Drained = session.Drained

	// OutgoingTransfer is a transfer to write.
	OutgoingTransfer = session.OutgoingTransfer
	// Receipt signals that the peer's transport has received a whole transfer.
	Receipt = session.Receipt
	// IncomingTransfer is a transfer to read.
	IncomingTransfer = session.IncomingTransfer
	// IncomingRequest is a request to answer.
	IncomingRequest = session.IncomingRequest
	// ReplyStream is a pending reply.
	ReplyStream = session.ReplyStream
	// Incoming is a transfer, request or event returned by an Acceptor.
	Incoming = session.Incoming
	// SubscriptionEvent notifies a queue of a change to a Consumer's subscriptions.
	SubscriptionEvent = session.SubscriptionEvent
	// SubscriptionKind is the type of a SubscriptionEvent.
	SubscriptionKind = session.SubscriptionKind
	// Consumer is a peer subscribed to a queue.
	Consumer = session.Consumer
	// Drops counts copies that were not delivered.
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
	Cursors = report.Cursors
	// Reporter reports progress to a transfer's sender.
	Reporter = report.Reporter
)

// Link events. See package redial.
type (
	// Events reads an endpoint's link events.
	Events = redial.Events
	// PeerEvent is a Connected, Lost, Retrying, GaveUp or Missed.
	PeerEvent = redial.PeerEvent
	// Connected reports that a link is up.
	Connected = redial.Connected
	// Lost reports that a link was lost.
	Lost = redial.Lost
	// Retrying reports that an address will be redialled after a delay.
	Retrying = redial.Retrying
	// GaveUp reports that an address will not be redialled.
	GaveUp = redial.GaveUp
	// Missed reports that the reader fell behind and missed events.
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
