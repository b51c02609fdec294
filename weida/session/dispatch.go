package session

import (
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// routeKind is the kind of endpoint registered at a path.
type routeKind uint8

const (
	routeNone      routeKind = iota
	RoutePuller              // accepts one-way transfers
	RouteReplier             // accepts exchanges
	RouteAcceptor            // accepts both; used by queues
	RoutePublisher           // accepts neither
)

// decision describes whether to accept a stream, or how to refuse it.
type decision struct {
	accept bool
	// stop is the code used to stop the peer's sending half on refusal.
	stop uint64
	// answer is the ERROR code sent for a refused exchange. If it is 0, the reply half is reset
	// with stop instead.
	answer wire.ErrorCode
}

// dispatch decides how to handle an incoming stream, given its kind and the endpoint at its path.
// It implements the table in docs/weida/protocol.md, "Endpoints and refusals". A refusal never
// closes the link.
func dispatch(kind routeKind, half wire.Half, draining bool) decision {
	exchange := half == wire.Initiating
	switch {
	case draining:
		return decision{stop: transport.CodeShutdown}
	case kind == routeNone:
		return refuse(exchange, transport.CodeUnknownEndpoint, wire.CodeUnknownEndpoint)
	case kind == RouteAcceptor,
		kind == RouteReplier && exchange,
		kind == RoutePuller && !exchange:
		return decision{accept: true}
	}
	return refuse(exchange, transport.CodeUnsupported, wire.CodeUnsupported)
}

// refuse returns a refusal with a stop code and, for an exchange, an ERROR code.
func refuse(exchange bool, stop uint64, answer wire.ErrorCode) decision {
	if !exchange {
		return decision{stop: stop}
	}
	return decision{stop: stop, answer: answer}
}
