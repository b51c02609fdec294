// Package knownserver recognizes the servers that need more than plain HTTP requests, by their URLs.
package knownserver

import (
	"net/url"
	"strings"
)

// Preset returns the name of the HTTP sink's preset for the server that u seems to belong to, or "". It is only a
// guess, because any API may use the same path.
func Preset(u *url.URL) string {
	endsIn := func(suffix string) bool { return strings.HasSuffix(strings.TrimSuffix(u.Path, "/"), suffix) }
	query := u.Query()
	switch {
	case endsIn("/loki/api/v1/push"):
		return "loki"
	case endsIn("/api/v2/logs"):
		return "datadog"
	case strings.Contains(u.Path, "/services/collector"):
		return "splunk"
	case endsIn("/write") && (query.Has("db") || query.Has("bucket")):
		return "influxdb"
	case endsIn("/insert/jsonline"), endsIn("/insert/elasticsearch/_bulk"):
		return "victorialogs"
	case endsIn("/_bulk"):
		return "elasticsearch"
	case strings.Contains(strings.ToUpper(query.Get("query")), "INSERT INTO"):
		return "clickhouse"
	case endsIn("/v1/logs"), endsIn("/v1/traces"), endsIn("/v1/metrics"):
		return "otlp"
	}
	return ""
}
