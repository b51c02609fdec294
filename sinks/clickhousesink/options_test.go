package clickhousesink

import (
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestOptionsCheck(t *testing.T) {
	sinktest.WantCheckErrors(t, Options{URL: "clickhouse://weir@a/records", Table: "d.t"}, map[string]struct {
		Change func(o *Options)
		Want   string
	}{
		"no url": {func(o *Options) { o.URL = "" }, "sink.clickhouse.url: is required"},
		"scheme": {
			func(o *Options) { o.URL = "http://a:8123" },
			"sink.clickhouse.url: must start with clickhouse://",
		},
		"not a url": {func(o *Options) { o.URL = "clickhouse://[" }, "sink.clickhouse.url: is not a URL"},
		"no host":   {func(o *Options) { o.URL = "clickhouse:///d" }, "sink.clickhouse.url: has no host"},
		"password": {
			func(o *Options) { o.URL = "clickhouse://u:p4ss@a/d" },
			"sink.clickhouse.url: contains a password: use sink.clickhouse.password_file",
		},
		"parameter": {
			func(o *Options) { o.URL = "clickhouse://a/d?secure=true" },
			"sink.clickhouse.url: must not have query parameters: use configuration keys instead",
		},
		"table": {
			func(o *Options) { o.Table = "a.b.c" },
			`sink.clickhouse.table: "a.b.c" is neither name nor database.name`,
		},
		"column": {
			func(o *Options) { o.PayloadColumn = "a b" },
			`sink.clickhouse.payload_column: "a b" contains a space, quote, comma, semicolon or parenthesis, ` +
				`which the ClickHouse client does not support`,
		},
		"a column twice": {
			func(o *Options) { o.SegmentColumn = "payload" },
			`sink.clickhouse.segment_column: "payload" is already used for payload_column`,
		},
	})
}
