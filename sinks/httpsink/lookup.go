package httpsink

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/httpclient"
)

// lookupTTL is how long a preset relies on what it has read from its server.
const lookupTTL = time.Minute

// lookupCache holds what a preset has read from its server, such as the mapping of each index. max_streams limits
// the keys. It is safe for concurrent use.
type lookupCache[T any] struct {
	mu      sync.Mutex
	values  map[string]T
	expires time.Time
}

func (c *lookupCache[T]) get(key string) (value T, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().After(c.expires) {
		return value, false
	}
	value, ok = c.values[key]
	return value, ok
}

// keep stores the values that an attempt has looked up, if it has delivered a record. Otherwise the server may have
// been down, and a failed lookup says nothing about it.
func (c *lookupCache[T]) keep(values map[string]T, out []sinks.Outcome) {
	if len(values) == 0 || !slices.ContainsFunc(out, isDelivered) {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.After(c.expires) {
		c.values = map[string]T{}
		c.expires = now.Add(lookupTTL)
	}
	maps.Copy(c.values, values)
}

// lookUp gets a path from the sink's server. It returns nil if that fails: credentials and proxies often allow only
// writes, and delivery must go on.
func (a *attempt) lookUp(ctx context.Context, path string) []byte {
	if a.dry || a.lookupFailure.Verdict != sinks.Invalid {
		return nil
	}
	header := a.Header()
	header.Del("Content-Encoding")
	header.Del("Content-Type")
	to := &url.URL{Scheme: a.sink.cfg.url.Scheme, Host: a.sink.cfg.url.Host, Path: path}
	c := newCall(http.MethodGet, to, header, httpclient.NewOwnedBody(nil))
	c.NeedBody = func(int) bool { return true }
	w := a.NewWorker(ctx)
	defer w.End()
	o, body := w.Send(c)
	if o.Status == http.StatusOK {
		return body
	}
	if o.Verdict == sinks.Retry || o.Unsent {
		a.lookupFailure = o
	}
	return nil
}
