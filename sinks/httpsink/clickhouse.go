package httpsink

import (
	"bytes"
	"net/url"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
)

func (s *settings) useClickHouse(f *setting.Faults) {
	f.If(!s.url.Query().Has("query"), "url", "needs ?query=INSERT INTO NAME FORMAT JSONEachRow, with %%20 for spaces")
	s.Format, s.Payload, s.vet = FormatNDJSON, PayloadJSON, wantObject
}

// sendToClickHouse sends an INSERT with the settings under which a success means that every row is
// stored. It leaves out those that the URL sets, and those that the server turns out not to know.
func (w *worker) sendToClickHouse(c call, key string) sinks.Outcome {
	const token = "insert_deduplication_token"
	base, unknown := *c.url, &w.sink.unknownSettings
	c.needBody = func(int) bool { return true }
next:
	for {
		add := url.Values{
			token:                   {key}, // otherwise a batch with the bytes of an earlier one is skipped
			"wait_for_async_insert": {"1"}, "wait_end_of_query": {"1"}, "insert_distributed_sync": {"1"},
			"input_format_skip_unknown_fields": {"0"},
			"input_format_allow_errors_num":    {"0"}, "input_format_allow_errors_ratio": {"0"},
		}
		if _, ok := unknown.Load(token); ok {
			add.Set("insert_deduplicate", "0")
		}
		configured := base.Query()
		for name := range add {
			if _, ok := unknown.Load(name); ok || configured.Has(name) {
				add.Del(name)
			}
		}
		to := base
		to.RawQuery += "&" + add.Encode()
		c.url = &to
		o, respBody := w.send(c)
		if o.Verdict == sinks.Delivered && len(bytes.TrimSpace(respBody)) > 0 { // an exception after the status
			o.Verdict, o.Reason = sinks.Retry, w.reason("HTTP 200: "+string(respBody))
			return o
		}
		for name := range add {
			if bytes.HasPrefix(respBody, []byte("Code: 115")) && bytes.Contains(respBody, []byte(name)) {
				unknown.Store(name, true)
				continue next
			}
		}
		return o
	}
}
