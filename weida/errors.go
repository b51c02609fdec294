package weida

import (
	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/internal/report"
)

// Operation outcomes, documented individually in package message. Every error from this package
// wraps one of them; test with errors.Is. See docs/weida/library.md, "What each outcome means".
var (
	ErrAlreadyRegistered = message.ErrAlreadyRegistered
	ErrNotConnected      = message.ErrNotConnected
	ErrConnectionLost    = message.ErrConnectionLost
	ErrNegotiation       = message.ErrNegotiation
	ErrProtocol          = message.ErrProtocol
	ErrRejected          = message.ErrRejected
	ErrUnknownEndpoint   = message.ErrUnknownEndpoint
	ErrUnsupported       = message.ErrUnsupported
	ErrNoReply           = message.ErrNoReply
	ErrPeerInternal      = message.ErrPeerInternal
	ErrApplication       = message.ErrApplication
	ErrCanceled          = message.ErrCanceled
	ErrIndeterminate     = message.ErrIndeterminate
	ErrLimitExceeded     = message.ErrLimitExceeded
	ErrTLS               = message.ErrTLS
	ErrTransport         = message.ErrTransport
	ErrClosed            = message.ErrClosed
	ErrInvalidFilter     = message.ErrInvalidFilter
	ErrNotSubscribed     = message.ErrNotSubscribed
	ErrReplied           = message.ErrReplied
)

// Errors specific to individual functions.
var (
	ErrInvalidAddress      = identity.ErrInvalidAddress
	ErrInvalidEndpointPath = identity.ErrInvalidEndpointPath
	ErrInvalidFingerprint  = identity.ErrInvalidFingerprint
	ErrNoIdentity          = identity.ErrNoIdentity
	ErrNoTrust             = identity.ErrNoTrust
	ErrTraceparent         = message.ErrTraceparent
	ErrReportEnded         = report.ErrReportEnded
)

type (
	// OpError records a failed operation and its target.
	//
	// [message.OpError] declares its members:
	//   - Op is "connect", "open", "write", "receipt", "reply" and the like.
	//   - Target is a path or an address.
	//   - Err (error)
	OpError = message.OpError
	// ConnectionLostError reports why a link closed. It matches ErrConnectionLost.
	//
	// [message.ConnectionLostError] declares its members:
	//   - Cause (Cause)
	//   - Err is the underlying transport error.
	ConnectionLostError = message.ConnectionLostError
	// Cause is the reason a link closed.
	Cause = message.Cause
	// ReplyError is an error sent by a replier instead of a reply.
	//
	// [message.ReplyError] declares its members:
	//   - Code is a predefined code, or an application-defined one from FirstApplicationCode up.
	//   - Message is the replier's optional explanation.
	//   - Reason is not zero if the replier has marked a refusal as permanent. To send one, pass the
	//     ReplyError to IncomingRequest.Fail.
	//   - Room is set if the replier has refused for lack of space, and says how many bytes it has left.
	//     It is sent like Reason.
	ReplyError = message.ReplyError
	// ErrorCode is the reason a request was refused.
	ErrorCode = message.ErrorCode
)

// The causes of a ConnectionLostError.
const (
	CausePeerClosed    = message.CausePeerClosed
	CauseLocallyClosed = message.CauseLocallyClosed
	CauseIdleTimeout   = message.CauseIdleTimeout
	CauseReset         = message.CauseReset
	CauseTransport     = message.CauseTransport
)

// Codes for IncomingRequest.Refuse. Applications define their own from FirstApplicationCode up.
const (
	CodeUnknownEndpoint = message.CodeUnknownEndpoint
	CodeRejected        = message.CodeRejected
	CodeUnsupported     = message.CodeUnsupported
	CodeInternal        = message.CodeInternal
	CodeNoReply         = message.CodeNoReply

	FirstApplicationCode = message.FirstApplicationCode
)

// IsDefinite reports whether a failed operation is known to have had no effect, which makes it safe
// to retry.
func IsDefinite(err error) bool { return message.IsDefinite(err) }
