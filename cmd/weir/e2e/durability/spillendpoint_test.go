package durability

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
)

// spillEvent is a record of the tests of spills.
type spillEvent struct {
	N    int    `json:"n"`
	Key  string `json:"key,omitempty"`
	Bad  bool   `json:"bad,omitempty"`
	Text string `json:"text"`
}

const (
	busyKey = "busy"
	// Only the requests to gatedPath wait for permits.
	gatedPath = "/gated"
	otherPath = "/other"
)

// gatedEndpoint holds each request of the busy key until the test gives a permit, so that a history follows counts
// and not time. It holds records without a key until it is opened.
type gatedEndpoint struct {
	url string

	mu         sync.Mutex
	changed    *sync.Cond
	permits    int
	isOpen     bool
	acceptsBad bool
	stopping   bool // requests that would wait are refused, as by a server that restarts
	stops      int
	accepted   map[string][]spillEvent // by path, in order
	answered   map[string]map[int]bool // by path, also the rejected ones
}

func newGatedEndpoint(t *testing.T) *gatedEndpoint {
	e := &gatedEndpoint{accepted: map[string][]spillEvent{}, answered: map[string]map[int]bool{gatedPath: {}, otherPath: {}}}
	e.changed = sync.NewCond(&e.mu)
	server := httptest.NewServer(e)
	e.url = server.URL
	t.Cleanup(server.Close)
	t.Cleanup(func() { e.setStopping(true) })
	return e
}

func (e *gatedEndpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event spillEvent
	if body, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(body, &event) != nil {
		w.WriteHeader(http.StatusServiceUnavailable) // weir was killed
		return
	}
	w.WriteHeader(e.answer(r.URL.Path, event))
}

func (e *gatedEndpoint) answer(path string, event spillEvent) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	isGated := path == gatedPath && (event.Key == busyKey || event.Key == "")
	for stops := e.stops; isGated && !e.isOpen; e.changed.Wait() {
		if e.stopping || e.stops != stops {
			return http.StatusServiceUnavailable
		}
		if event.Key == busyKey && e.permits > 0 {
			e.permits--
			break
		}
	}
	e.answered[path][event.N] = true
	if event.Bad && !e.acceptsBad {
		return http.StatusBadRequest
	}
	e.accepted[path] = append(e.accepted[path], event)
	return http.StatusOK
}

func (e *gatedEndpoint) change(f func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	f()
	e.changed.Broadcast()
}

func (e *gatedEndpoint) setStopping(yes bool) {
	e.change(func() {
		e.stopping = yes
		e.stops++
	})
}

// open accepts every record from now on.
func (e *gatedEndpoint) open() {
	e.change(func() {
		e.isOpen = true
		e.acceptsBad = true
	})
}

func (e *gatedEndpoint) hasPermits() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.permits > 0
}

func (e *gatedEndpoint) hasAnswered(path string, events []spillEvent) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return !slices.ContainsFunc(events, func(event spillEvent) bool { return !e.answered[path][event.N] })
}

func (e *gatedEndpoint) arrivals(path string) []spillEvent {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.accepted[path])
}
