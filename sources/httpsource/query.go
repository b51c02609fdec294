package httpsource

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

var errQuery = refuse(http.StatusMethodNotAllowed, "only writes are taken here: send queries to the endpoint itself")

// isQuery reports whether the client expects data in the response, which weir does not have. Many
// clients query with POST. docs/sources/http.md lists those that weir knows.
func isQuery(r *http.Request) bool {
	path := strings.TrimSuffix(r.URL.Path, "/")
	if isPrometheusQuery(r, path) {
		return true
	}
	return !storedhttp.Storable(r.Method) || isElasticQuery(path) || isInfluxQuery(r) ||
		strings.HasPrefix(path, "/select/logsql/") || strings.HasPrefix(path, "/services/search/") ||
		path == "" && isSQLQuery(r)
}

func isSQLQuery(r *http.Request) bool {
	if r.URL.RawQuery == "" {
		return false
	}
	verb, _, _ := strings.Cut(strings.ToUpper(strings.Join(strings.Fields(r.URL.Query().Get("query")), " ")), " ")
	return slices.Contains([]string{"SELECT", "WITH", "SHOW", "DESCRIBE", "DESC", "EXISTS", "EXPLAIN"}, verb)
}

// isPrometheusQuery recognizes the queries of Prometheus, Loki, and the servers that imitate them. Applications
// and Datadog's clients write to the same paths, so the request must have the form of a query too.
func isPrometheusQuery(r *http.Request, path string) bool {
	_, api, _ := strings.Cut(path, "/api/v1/")
	switch api {
	case "read":
		return r.Header.Get("X-Prometheus-Remote-Read-Version") != "" || r.Header.Get("Content-Encoding") == "snappy"
	case "query", "query_range", "query_exemplars", "format_query", "parse_query", "export", "index/stats",
		"index/volume", "index/volume_range", "patterns", "detected_fields", "series", "labels":
		parameters := r.URL.Query()
		return isForm(r) || parameters.Has("query") || parameters.Has("match[]")
	}
	return false
}

// isDeclaredWrite reports whether WritePaths covers r.
func (s *Source) isDeclaredWrite(r *http.Request) bool {
	covers := func(path string) bool { return strings.HasPrefix(r.URL.Path+"/", strings.TrimSuffix(path, "/")+"/") }
	return storedhttp.Storable(r.Method) && slices.ContainsFunc(s.set.WritePaths, covers)
}

func isElasticQuery(path string) bool {
	for part := range strings.SplitSeq(path, "/") {
		switch part {
		case "_doc", "_create", "_update": // an id follows
			return false
		case "_search", "_msearch", "_async_search", "_knn_search", "_search_shards", "_count", "_mget", "_explain",
			"_termvectors", "_mtermvectors", "_field_caps", "_terms_enum", "_validate", "_analyze", "_rank_eval",
			"_render", "_pit", "_sql", "_eql", "_ppl", "_query", "_graph", "_mvt", "_simulate", "_simulate_index",
			"_has_privileges":
			return true
		}
	}
	return false
}

// isElastic reports whether r comes from a client of Elasticsearch or OpenSearch.
func isElastic(r *http.Request) bool {
	path, agent := strings.TrimSuffix(r.URL.Path, "/"), strings.ToLower(r.UserAgent())
	return storedhttp.IsBulk(path) || isDocument(path) || isElasticQuery(path) ||
		r.Header.Get("X-Elastic-Client-Meta") != "" || strings.HasPrefix(agent, "elasticsearch") ||
		strings.HasPrefix(agent, "opensearch")
}

func isInfluxQuery(r *http.Request) bool {
	path := strings.TrimSuffix(r.URL.Path, "/")
	return strings.Contains(path+"/", "/api/v2/query/") || strings.Contains(path, "/api/v3/query_") ||
		strings.HasSuffix(path, "/query") && (isForm(r) || r.URL.Query().Has("q") || r.URL.Query().Has("db"))
}

// isInfluxWrite reports whether InfluxDB answers r with 204.
func isInfluxWrite(r *http.Request) bool {
	path := strings.TrimSuffix(r.URL.Path, "/")
	return path == "/write" || strings.HasSuffix(path, "/write") && r.URL.Query().Has("db") ||
		strings.HasSuffix(path, "/api/v2/write") || strings.HasSuffix(path, "/api/v2/delete") ||
		strings.HasSuffix(path, "/api/v3/write_lp")
}

func isForm(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Content-Type"), "application/x-www-form-urlencoded")
}

func isJSON(r *http.Request) bool { return hasType(r, typeJSON) }

func hasType(r *http.Request, mediaType string) bool {
	return strings.HasPrefix(strings.ToLower(r.Header.Get("Content-Type")), mediaType)
}
