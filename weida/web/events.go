package web

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

// serveEvents subscribes to the publisher at path on behalf of an HTTP client.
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
	peer, err := s.admit(tokenOf(r))
	if err != nil {
		s.refuse(w, r, http.StatusForbidden, err)
		return
	}
	if e := s.ns.Find(path); e == nil || e.Kind != session.RoutePublisher {
		s.refuse(w, r, http.StatusNotFound, fmt.Errorf("no publisher at %.100q; a queue needs a WebSocket, because "+
			"events cannot be settled", path))
		return
	}
	filters := r.URL.Query()["filter"]
	if len(filters) == 0 {
		filters = []string{""}
	}
	if limit := s.host.Options.Limits.MaxSubscriptions; len(filters) > limit {
		s.refuse(w, r, http.StatusBadRequest, fmt.Errorf("there are %d filters; the limit is %d", len(filters), limit))
		return
	}
	c := r.Context().Value(socketKey{}).(*socket)
	link, err := newEventLink(transport.Info{Peer: peer, Local: c.LocalAddr(), Remote: c.RemoteAddr()}, path, filters)
	if err != nil {
		s.refuse(w, r, http.StatusBadRequest, err)
		return
	}
	defer link.Close(transport.CodeNoError, "")
	s.offer(link)
	if err := link.subscribed(); err != nil {
		s.refuse(w, r, http.StatusServiceUnavailable, err)
		return
	}
	s.establish(c)
	if r.ProtoMajor > 1 {
		w.Header().Del("Connection") // the page's other event streams share it
	}
	s.writeEvents(r.Context(), w, link)
}

// tokenOf returns the token of a request, or an empty one.
func tokenOf(r *http.Request) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(token)
	}
	return r.URL.Query().Get("token")
}

// writeEvents writes the events of link until that closes, ctx is done or the client stops reading.
func (s *server) writeEvents(ctx context.Context, w http.ResponseWriter, link *eventLink) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx
	out := http.NewResponseController(w)
	// Over HTTP/2, the deadline also runs between two writes.
	patience := linkConfig(&s.host.Options, false).IdleTimeout + proxyKeepAlive
	for text := []byte("retry: 1000\n\n"); ; {
		err := out.SetWriteDeadline(time.Now().Add(patience))
		if err == nil {
			_, err = w.Write(text)
		}
		if err != nil {
			return
		}
		select {
		case text = <-link.events: // a burst shares one flush
			continue
		default:
		}
		if out.Flush() != nil {
			return
		}
		select {
		case text = <-link.events:
		case <-time.After(proxyKeepAlive):
			text = []byte(":\n\n") // a comment, which keeps proxies from hanging up
		case <-link.Done():
			return
		case <-ctx.Done():
			return
		}
	}
}
