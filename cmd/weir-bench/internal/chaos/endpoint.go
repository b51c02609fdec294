package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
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
	unavailable   = "endpoint returns 503"
	unauthorized  = "endpoint returns 401"
	silent        = "endpoint does not respond"
	reset         = "endpoint resets connections"
	storesAnd500  = "endpoint stores and returns 500"
	slow          = "endpoint takes 100 ms"
	slowBy        = 100 * time.Millisecond
	partRead      = 10 // bytes read before resetting the connection
	processedHTTP = "processed-http"
)

// endpoint is an HTTP destination that deduplicates by idempotency key and rejects poison records.
type endpoint struct {
	dir      string // for its log
	killWeir func(context.Context, *rand.Rand) error
	url      string
	server   *http.Server
	failure  atomic.Value // string: the current failure mode, or "" if healthy

	mu      sync.Mutex
	log     *os.File            // guarded by mu
	keys    map[string]struct{} // guarded by mu
	dropped int                 // guarded by mu
}

func (e *endpoint) start(context.Context) (err error) {
	e.failure.Store("")
	e.keys = map[string]struct{}{}
	if e.log, err = os.Create(filepath.Join(e.dir, processedHTTP)); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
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
	if err := e.store(r.Header.Get("Idempotency-Key"), n); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if mode == storesAnd500 {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (e *endpoint) store(key string, n uint64) error {
	if key == "" {
		return errors.New("no key")
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if _, ok := e.keys[key]; ok {
		e.dropped++
		return nil
	}
	if _, err := fmt.Fprintf(e.log, "%d 1 %d %s\n", n, time.Now().UnixNano(), key); err != nil {
		return err
	}
	e.keys[key] = struct{}{}
	return nil
}

func (e *endpoint) waiting(context.Context) (int, error) { return 0, nil }

func (e *endpoint) stop(ctx context.Context, l *ledger) error {
	err := e.server.Shutdown(ctx)
	e.mu.Lock()
	defer e.mu.Unlock()
	l.dropped = e.dropped
	return err
}

func (e *endpoint) close() error {
	if e.server == nil {
		return nil
	}
	return errors.Join(e.server.Close(), e.log.Close())
}
