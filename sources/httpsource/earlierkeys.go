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

// earlierWriter returns the name under which an earlier version stored a request, if the log has one. The
// restart for an upgrade cuts off responses, so that is just when senders repeat their requests.
//
// A name that leaves out one of the request's identifying headers may belong to another request, and is not used.
func (s *Source) earlierWriter(log sources.Log, r *http.Request, body []byte, digest string) (wab.Writer, bool) {
	identifying := slices.DeleteFunc(slices.Collect(maps.Keys(r.Header)), func(name string) bool {
		return !s.identifies(r, name)
	})
	var writers []wab.Writer
	if !slices.ContainsFunc(identifying, leftOutEarlier) {
		writers = append(writers, s.writerIn110(r, body))
	}
	if !slices.ContainsFunc(identifying, s.overlookedIn120) {
		writers = append(writers, s.hashRequest(r, s.alwaysIdentifies, digest))
	}
	if s.countedRetriesIn130(r) {
		writers = append(writers, s.hashRequest(r, s.mayIdentify, digest+allHeaders))
	}
	for _, writer := range writers {
		stored, _ := log.LastNumber(writer, 0) // a log that fails here also refuses the records
		if stored > 0 {
			return writer, true
		}
	}
	return wab.Writer{}, false
}

// countedRetriesIn130 reports whether version 1.3.0 gave a request another name, which included a retry header.
func (s *Source) countedRetriesIn130(r *http.Request) bool {
	for name := range r.Header {
		if s.mayIdentify(name) && !s.identifies(r, name) {
			return true
		}
	}
	return false
}

// overlookedIn120 reports whether a header makes a name from version 1.2.0 ambiguous.
func (s *Source) overlookedIn120(header string) bool {
	switch header {
	case "Accept", "Accept-Language", "Content-Type", "Sec-Fetch-Mode", "User-Agent":
		return false // HTTP libraries add these to every request, so no stored key would be usable
	}
	followsFromKey := strings.HasPrefix(header, "Weir-")
	return !followsFromKey && !s.alwaysIdentifies(header)
}

// writerIn110 returns the name that version 1.1.0 gave a request.
func (s *Source) writerIn110(r *http.Request, body []byte) wab.Writer {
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
	return wab.NewWriter(s.section, string(sum.Sum(nil)))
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
