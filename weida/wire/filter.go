package wire

import "strings"

const (
	segmentSeparator = "."
	wildcardOne      = "*" // exactly one segment
	wildcardRest     = "#" // zero or more segments; only valid as the last segment
)

// CheckFilter fails with ErrFilter if a filter breaks the grammar (docs/weida/protocol.md, "Topics
// and filters"): segments are split at '.', "*" and "#" must be whole segments, and "#" must be the
// last. Everything else is literal, and the empty filter matches every topic.
func CheckFilter(filter string) error {
	for {
		segment, rest, more := strings.Cut(filter, segmentSeparator)
		switch {
		case segment == wildcardOne:
		case segment == wildcardRest:
			if more {
				return ErrFilter
			}
		case strings.ContainsAny(segment, wildcardOne+wildcardRest):
			return ErrFilter
		}
		if !more {
			return nil
		}
		filter = rest
	}
}

// Match reports whether filter, which must have passed CheckFilter, matches topic. It makes a
// single pass, stops at the end of the shorter input and does not allocate. Wildcard characters in
// topic are literal.
func Match(filter, topic string) bool {
	if filter == "" {
		return true
	}
	for {
		want, filterRest, filterMore := strings.Cut(filter, segmentSeparator)
		if want == wildcardRest && !filterMore {
			return true
		}
		got, topicRest, topicMore := strings.Cut(topic, segmentSeparator)
		if want != wildcardOne && want != got {
			return false
		}
		if !topicMore {
			return !filterMore || filterRest == wildcardRest
		}
		if !filterMore {
			return false
		}
		filter, topic = filterRest, topicRest
	}
}
