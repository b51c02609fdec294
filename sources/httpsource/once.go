package httpsource

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
)

// storeOnce stores a request's records. If it has an Idempotency-Key, it skips those that the same
// request has stored before. A request that differs in anything but the headers of one attempt is
// another request.
func (s *Source) storeOnce(log sources.Log, r *http.Request, body []byte, records [][]byte) error {
	if r.Header.Get("Idempotency-Key") == "" {
		return sources.Store(log, records...)
	}
	sum := sha256.New()
	if name := s.set.Name; name != "" && "source."+name != s.section { // a source's default name adds nothing
		fmt.Fprintf(sum, "%q ", name)
	}
	fmt.Fprintf(sum, "%s %s %q\n", s.set.Format, r.Method, r.URL.RequestURI())
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !describesAttempt(name) {
			fmt.Fprintf(sum, "%q %q\n", name, r.Header[name])
		}
	}
	sum.Write([]byte{'\n'})
	sum.Write(body)
	return sources.StoreOnce(log, wab.NewWriter(s.section, string(sum.Sum(nil))), records...)
}

// describesAttempt reports whether a header may change when a client or a proxy repeats a request.
// docs/sources.md, "Repeated requests", has the list.
func describesAttempt(name string) bool {
	switch name {
	case "Date", "Connection", "Content-Length", "Expect", "Forwarded", "Via", "Baggage", "B3", "X-Real-Ip":
		return true
	}
	lower := strings.ToLower(name)
	return slices.ContainsFunc([]string{
		"trace", "request-id", "retry", "attempt", "timestamp", "signature", "x-forwarded-", "x-b3-", "x-envoy-",
	}, func(part string) bool { return strings.Contains(lower, part) })
}
