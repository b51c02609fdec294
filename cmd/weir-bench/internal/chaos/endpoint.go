package chaos

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/ledger"
)

// httpSinkConfig configures weir to deliver to the HTTP endpoint.
const httpSinkConfig = `[sink]
type = "http"
[sink.http]
url = %q
timeout = "1s"
`

// The endpoint's failure modes.
const (
	unavailable  = "endpoint returns 503"
	unauthorized = "endpoint returns 401"
	silent       = "endpoint does not respond"
	reset        = "endpoint resets connections"
	storesAnd500 = "endpoint stores and returns 500"
	slow         = "endpoint takes 100 ms"
	slowBy       = 100 * time.Millisecond
	partRead     = 10 // bytes read before resetting the connection
)

// endpoint is an HTTP destination that notes each record with its idempotency key, and
// rejects poison records.
type endpoint struct {
	arrived  *ledger.Arrived
	killWeir func(context.Context, *rand.Rand) error
	url      string
	server   *http.Server
	failure  atomic.Value // string: the current failure mode, or "" if healthy
	dropped  atomic.Int64 // deliveries of a record that it already had
}

func (e *endpoint) start(context.Context) error {
	e.failure.Store("")
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	e.url = "http://" + ln.Addr().String() + "/"
	e.server = &http.Server{Handler: e}
	go func() { _ = e.server.Serve(ln) }() // returns on close
	return nil
}

func (e *endpoint) sink() string      { return fmt.Sprintf(httpSinkConfig, e.url) }
func (e *endpoint) wrapper() []string { return nil }

func (e *endpoint) faults() (all []fault) {
	for _, mode := range []string{unavailable, unauthorized, silent, reset, storesAnd500, slow} {
		all = append(all, fault{mode, func(ctx context.Context, rng *rand.Rand) error {
			set := func(mode string) func() error {
				return func() error { e.failure.Store(mode); return nil }
			}
			return holdFault(ctx, rng, set(mode), set(""), e.killWeir)
		}})
	}
	return all
}

func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	mode := e.failure.Load()
	switch mode {
	case unavailable:
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	case unauthorized:
		w.WriteHeader(http.StatusUnauthorized)
		return
	case silent:
		_, _ = io.Copy(io.Discard, r.Body) // net/http detects a disconnect only after the body is read
		<-r.Context().Done()
		return
	case reset:
		_, _ = io.CopyN(io.Discard, r.Body, partRead)
		panic(http.ErrAbortHandler)
	case slow:
		time.Sleep(slowBy)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // weir will retry
	}
	n, err := numberOf(body)
	if err != nil || isPoison(n) {
		http.Error(w, "this record cannot be processed", http.StatusUnprocessableEntity)
		return
	}
	key, name := r.Header.Get("Idempotency-Key"), nameOf(body)
	if key == "" {
		http.Error(w, "no key", http.StatusInternalServerError)
		return
	}
	if e.arrived.Copies(name) > 0 {
		e.dropped.Add(1)
	}
	e.arrived.Deliver(name, ledger.Delivery{ID: key})
	if mode == storesAnd500 {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (e *endpoint) waiting(context.Context) (int, error) { return 0, nil }

func (e *endpoint) stop(ctx context.Context) (int, error) {
	err := e.server.Shutdown(ctx)
	return int(e.dropped.Load()), err
}

func (e *endpoint) close() error {
	if e.server == nil {
		return nil
	}
	return e.server.Close()
}
