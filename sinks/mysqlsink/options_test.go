package mysqlsink

import (
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestOptionsCheck(t *testing.T) {
	if err := (Options{URL: "mariadb://weir@/records?socket=/run/mysqld/mysqld.sock"}).Check(); err != nil {
		t.Errorf("a Unix socket: %v", err)
	}
	sinktest.WantCheckErrors(t, Options{URL: "mysql://weir@a:3306/records", Table: "d.t`"}, map[string]struct {
		Change func(o *Options)
		Want   string
	}{
		"no url": {func(o *Options) { o.URL = "" }, "sink.mysql.url: is required"},
		"scheme": {
			func(o *Options) { o.URL = "postgres://a/d" },
			"sink.mysql.url: must start with mysql:// or mariadb://",
		},
		"not a url": {func(o *Options) { o.URL = "mysql://[" }, "sink.mysql.url: is not a URL"},
		"password": {
			func(o *Options) { o.URL = "mysql://u:p4ss@a/d" },
			"sink.mysql.url: contains a password: use sink.mysql.password_file",
		},
		"no database": {
			func(o *Options) { o.URL = "mysql://u@a" },
			"sink.mysql.url: has no database: use mysql://user@host:port/database",
		},
		"no host": {
			func(o *Options) { o.URL = "mysql:///d" },
			"sink.mysql.url: has neither a host nor ?socket=PATH",
		},
		"parameter": {
			func(o *Options) { o.URL = "mysql://a/d?multiStatements=true" },
			"sink.mysql.url: contains multiStatements: the only supported parameter is socket",
		},
		"TLS": {
			func(o *Options) {
				o.TLS, o.CAFile = TLSOff,
					"f"
			}, "sink.mysql.tls: is off, but TLS files are set",
		},
		"table": {
			func(o *Options) { o.Table = "a.b.c" },
			`sink.mysql.table: "a.b.c" is neither name nor database.name`,
		},
		"a column twice": {
			func(o *Options) { o.SegmentColumn = "payload" },
			`sink.mysql.segment_column: "payload" is already used for payload_column`,
		},
		"payload type": {
			func(o *Options) { o.PayloadType = "xml" },
			`sink.mysql.payload_type: "xml" is not one of blob, text, json`,
		},
	})
}
