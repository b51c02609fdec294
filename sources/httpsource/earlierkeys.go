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

// rememberingLog is a log that says how many records of a writer it has, as *wab.Shard does.
type rememberingLog interface {
	LastNumber(w wab.Writer, claim uint64) (uint64, error)
}

// earlierWriter returns the name that version 1.1.0 gave a request, and whether the log remembers it. The
// restart for an upgrade cuts off responses, so that is just when senders repeat their requests.
func (s *Source) earlierWriter(log sources.Log, r *http.Request, body []byte) (wab.Writer, bool) {
	remembering, ok := log.(rememberingLog)
	if !ok {
		return wab.Writer{}, false
	}
	sum := sha256.New()
	if name := s.chosenName(); name != "" {
		fmt.Fprintf(sum, "%q ", name)
	}
	fmt.Fprintf(sum, "%s %s %q\n", s.set.Format, r.Method, r.URL.RequestURI())
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if !leftOutEarlier(name) {
			fmt.Fprintf(sum, "%q %q\n", name, r.Header[name])
		}
	}
	sum.Write([]byte{'\n'})
	sum.Write(body)
	writer := wab.NewWriter(s.section, string(sum.Sum(nil)))
	stored, _ := remembering.LastNumber(writer, 0) // a log that fails here also refuses the records
	return writer, stored > 0
}

// leftOutEarlier reports whether version 1.1.0 left a header out of a request's name.
func leftOutEarlier(name string) bool {
	switch name {
	case "Date", "Connection", "Content-Length", "Expect", "Forwarded", "Via", "Baggage", "B3", "X-Real-Ip":
		return true
	}
	lower := strings.ToLower(name)
	return slices.ContainsFunc([]string{
		"trace", "request-id", "retry", "attempt", "timestamp", "signature", "x-forwarded-", "x-b3-", "x-envoy-",
	}, func(part string) bool { return strings.Contains(lower, part) })
}
