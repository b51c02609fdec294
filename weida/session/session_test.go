package session

import (
	"testing"

	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Nothing stays in the queue of a closed endpoint.
func TestClosedEndpointKeepsNothing(t *testing.T) {
	e, err := NewNamespace().Register("/p", RoutePuller, 100)
	if err != nil {
		t.Fatal(err)
	}
	e.Close()
	for range 100 { // the queue has space, so put may take either branch
		e.put(Incoming{}, nil)
	}
	if n := len(e.Queue); n != 0 {
		t.Errorf("%d are left in the queue", n)
	}
}

// TestDispatch checks the table in docs/weida/protocol.md, "Endpoints and refusals".
func TestDispatch(t *testing.T) {
	accept := decision{accept: true}
	unknown := decision{stop: transport.CodeUnknownEndpoint}
	unsupported := decision{stop: transport.CodeUnsupported}
	shutdown := decision{stop: transport.CodeShutdown}
	unknownBi := decision{stop: transport.CodeUnknownEndpoint, answer: wire.CodeUnknownEndpoint}
	unsupportedBi := decision{stop: transport.CodeUnsupported, answer: wire.CodeUnsupported}
	tests := []struct {
		name    string
		kind    routeKind
		uni, bi decision
	}{
		{"nothing", routeNone, unknown, unknownBi},
		{"puller", RoutePuller, accept, unsupportedBi},
		{"replier", RouteReplier, unsupported, accept},
		{"acceptor", RouteAcceptor, accept, accept},
		{"publisher", RoutePublisher, unsupported, unsupportedBi},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := dispatch(tt.kind, wire.Uni, false); got != tt.uni {
				t.Errorf("one way: got %+v, want %+v", got, tt.uni)
			}
			if got := dispatch(tt.kind, wire.Initiating, false); got != tt.bi {
				t.Errorf("exchange: got %+v, want %+v", got, tt.bi)
			}
			for _, half := range []wire.Half{wire.Uni, wire.Initiating} {
				if got := dispatch(tt.kind, half, true); got != shutdown {
					t.Errorf("draining: got %+v, want %+v", got, shutdown)
				}
			}
		})
	}
}

// stopped is a stream whose reader has stopped it.
type stopped struct{}

func (stopped) Write(p []byte) (int, error) { return len(p), nil }
func (stopped) Close() error                { return &transport.StopError{Code: transport.CodeNoError} }

// A peer may stop the stream of a HELLO as soon as it has read it.
func TestStoppedHelloKeepsLinkOpen(t *testing.T) {
	h, err := NewHost(Options{})
	if err != nil {
		t.Fatal(err)
	}
	bus, err := h.Options.Buses.Listen("bus", h.Options.Local())
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	link, err := h.Options.Buses.Dial(t.Context(), "bus")
	if err != nil {
		t.Fatal(err)
	}
	c, err := h.StartConn(link, NewNamespace(), nil)
	if err != nil {
		t.Fatal(err)
	}
	c.sendHello(stopped{})
	if err := link.Err(); err != nil {
		t.Errorf("the link has ended: %v", err)
	}
	link.Close(transport.CodeNoError, "")
	h.Tasks.Wait()
}
