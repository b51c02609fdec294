package config

import (
	"regexp"
	"strings"

	"github.com/weir-agent/weir/sinks/httpsink"
)

// Hints returns the settings of s that are valid, but probably lose or misdirect records. The check, the log output
// and the status show them. Like surprises, they fail neither config check --strict nor status --check.
func (c *Config) Hints(s *Sink) (all []string) {
	all = append(c.freshFirstHints(s), c.timeoutHints(s)...)
	all = append(all, c.handoffHints(s)...)
	all = append(all, s.givenURL().Warnings...)
	if drain := c.DrainOf(s); drain.TryOnArrival && (drain.OrderKey == "" || !s.oneByOne()) {
		all = append(all, s.drainKey("try_on_arrival")+" has no effect: it needs order_key, and an HTTP sink with the "+
			"format raw or request")
	}
	o, isHTTP := s.byType[s.Type].Options.(*httpsink.Options)
	if !isHTTP {
		return all
	}
	if joinsRecords(o) && c.DrainOf(s).BatchRecords != 1 {
		all = append(all, "sink.http.record joins the JSON records of a batch with no separator, and most servers "+
			`read only the first and report success: set format = "raw" for one record per request, or set prefix, `+
			"separator and suffix (docs/sinks/http.md)")
	}
	return append(all, c.webhookHints(s)...)
}

var (
	// breaksLine matches a template action that prints a line break.
	breaksLine = regexp.MustCompile(`\{\{[^}]*(\\n|println)`)
	// spansLines matches a JSON value that goes on in the next line, and so cannot be read as JSON Lines.
	spansLines = regexp.MustCompile(`[^{][{\[,][ \t\r]*\n\s*\S|^\s*[{\[][ \t\r]*\n`)
)

// joinsRecords reports whether a JSON template puts neither a delimiter nor a line break between records.
func joinsRecords(o *httpsink.Options) bool {
	isJSON := o.ContentType == "" || strings.Contains(strings.ToLower(o.ContentType), "json")
	if o.Format != httpsink.FormatTemplate || !isJSON || strings.Trim(o.Separator, " \t") != "" {
		return false
	}
	text := strings.TrimSpace(o.Record)
	hasDelimiter := strings.HasPrefix(text, ",") || strings.HasSuffix(text, ",") || strings.Contains(text, "\x1e")
	edges := strings.Trim(o.Record, " \t")
	hasLineBreak := strings.HasPrefix(edges, "\n") || strings.HasSuffix(edges, "\n") || breaksLine.MatchString(text)
	isJSONLines := hasLineBreak && !spansLines.MatchString(text)
	return !hasDelimiter && !isJSONLines
}
