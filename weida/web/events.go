package web

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/web/internal/mux"
)

const (
	// maxEventBytes limits the payload of a server-sent event.
	maxEventBytes = 1 << 20
	// eventWindow limits what waits for a slow reader, besides the publisher's own queue for it.
	eventWindow = 64 << 10
)

// serverEvent is the data of a server-sent event (docs/weida-protocol.md, "Server-sent events"). It is
// JSON because the bare format cannot carry carriage returns or binary data.
type serverEvent struct {
	Topic       string  `json:"topic"`
	ContentType string  `json:"content_type,omitempty"`
	Text        *string `json:"text,omitempty"`
	Base64      []byte  `json:"base64,omitempty"`
	TooLarge    bool    `json:"too_large,omitempty"`
}

// serveEvents subscribes to the publisher at path on behalf of an HTTP client. The subscriber is an
// ordinary one, on a link in memory that has the client's identity and counts as its connection.
func (s *server) serveEvents(w http.ResponseWriter, r *http.Request, path string) {
	if origin := r.Header.Get("Origin"); origin != "" {
		w.Header().Set("Access-Control-Allow-Origin", origin)
		w.Header().Set("Access-Control-Allow-Headers", "Authorization, Last-Event-ID")
	}
	w.Header().Set("Cache-Control", "no-store")
	if r.Method != http.MethodGet {
		w.Header().Set("Allow", "GET, OPTIONS")
		if r.Method != http.MethodOptions {
			w.WriteHeader(http.StatusMethodNotAllowed)
		}
		return
	}
	token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok {
		token = r.URL.Query().Get("token")
	}
	peer, err := s.admit(token)
	if err != nil {
		s.refuse(w, r, http.StatusForbidden, err)
		return
	}
	if e := s.ns.Find(path); e == nil || e.Kind != session.RoutePublisher {
		s.refuse(w, r, http.StatusNotFound, fmt.Errorf("no publisher at %.100q; a queue needs a WebSocket, because "+
			"events cannot be settled", path))
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	c := r.Context().Value(socketKey{}).(*socket)
	rt, err := s.eventRuntime(transport.Info{Peer: peer, Local: c.LocalAddr(), Remote: c.RemoteAddr()}, cancel)
	if err != nil {
		s.refuse(w, r, http.StatusInternalServerError, err)
		return
	}
	defer rt.Shutdown() //nolint:errcheck // it has no sockets
	sub := rt.Subscriber(weida.ClientTLS{})
	filters := r.URL.Query()["filter"]
	if len(filters) == 0 {
		filters = []string{""}
	}
	for _, filter := range filters {
		if err := sub.Subscribe(filter); err != nil {
			s.refuse(w, r, http.StatusBadRequest, fmt.Errorf("filter %.100q: %w", filter, errors.Unwrap(err)))
			return
		}
	}
	address := weida.Address{Carrier: weida.OverWeb, Pinned: true, Host: "memory", Port: 1, Path: path}
	if err := sub.Connect(r.Context(), address.String()); err != nil {
		s.refuse(w, r, http.StatusServiceUnavailable, errors.Unwrap(err))
		return
	}
	s.establish(c)
	s.writeEvents(ctx, w, sub)
}

// eventRuntime returns a runtime that dials this server in memory, as the peer that info describes.
// It calls ended when that link closes.
func (s *server) eventRuntime(info transport.Info, ended func()) (*weida.Runtime, error) {
	return weida.NewRuntime(weida.Options{
		Limits: weida.Limits{
			StreamReceiveWindow: eventWindow, ConnectionReceiveWindow: 4 * eventWindow, MaxConcurrentUniStreams: 16,
			MaxSubscriptions: s.host.Options.Limits.MaxSubscriptions, KeepAlive: -1, SilenceTimeout: -1,
		},
		Reconnect: weida.ReconnectPolicy{Never: true},
		DialWeb: func(_ context.Context, host *session.Host, _ weida.Address, _ *tls.Config) (transport.Link, error) {
			near, far := net.Pipe()
			go func() {
				link, err := mux.Accept(far, linkConfig(&s.host.Options, false), info,
					func(string) (transport.Identity, error) { return info.Peer, nil })
				if err == nil {
					s.offer(link)
					<-link.Done()
				}
				ended()
			}()
			link, err := mux.Dial(near, linkConfig(&host.Options, true), transport.Info{}, "")
			if err != nil {
				return nil, err
			}
			return link, nil
		},
	})
}

// writeEvents writes the messages of sub until ctx is done or the client stops reading.
func (s *server) writeEvents(ctx context.Context, w http.ResponseWriter, sub *weida.Subscriber) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx
	out, patience := http.NewResponseController(w), linkConfig(&s.host.Options, false).IdleTimeout
	for text := []byte("retry: 1000\n\n"); ctx.Err() == nil; text = nextEvent(ctx, sub) {
		err := out.SetWriteDeadline(time.Now().Add(patience))
		if err == nil {
			_, err = w.Write(text)
		}
		if err != nil || out.Flush() != nil {
			return
		}
	}
}

// nextEvent returns the next message as an event, or a comment that keeps proxies from hanging up.
func nextEvent(ctx context.Context, sub *weida.Subscriber) []byte {
	comment := []byte(":\n\n")
	ctx, cancel := context.WithTimeout(ctx, proxyKeepAlive)
	defer cancel()
	in, err := sub.Recv(ctx)
	if err != nil {
		return comment
	}
	e := serverEvent{Topic: in.Meta().Topic.Value, ContentType: in.Meta().ContentType}
	switch payload, err := in.Collect(maxEventBytes); {
	case errors.Is(err, weida.ErrLimitExceeded):
		e.TooLarge = true
	case err != nil: // the publisher abandoned it
		return comment
	case utf8.Valid(payload):
		e.Text = new(string(payload))
	default:
		e.Base64 = payload
	}
	data, _ := json.Marshal(e) // these types cannot fail
	return fmt.Appendf(nil, "data: %s\n\n", data)
}
