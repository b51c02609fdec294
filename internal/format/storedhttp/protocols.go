package storedhttp

import "strings"

// IsBulk reports whether path is Elasticsearch's _bulk API, whose responses have one item per
// action.
func IsBulk(path string) bool { return strings.HasSuffix(strings.TrimSuffix(path, "/"), "/_bulk") }

// IsOTLP reports whether path is an OTLP export endpoint, which responds with OTLP messages.
func IsOTLP(path string) bool {
	path = strings.TrimSuffix(path, "/")
	for _, signal := range []string{"/v1/logs", "/v1/traces", "/v1/metrics", "/v1development/profiles"} {
		if strings.HasSuffix(path, signal) {
			return true
		}
	}
	return false
}
