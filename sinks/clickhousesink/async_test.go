//go:build !noclickhouse

package clickhousesink

import (
	"strings"
	"testing"

	"github.com/ClickHouse/clickhouse-go/v2/lib/driver"
	"github.com/ClickHouse/clickhouse-go/v2/lib/proto"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// fakeVersion is a real client that reports a different server version.
type fakeVersion struct {
	driver.Conn
	version string
}

func (c fakeVersion) ServerVersion() (*driver.ServerVersion, error) {
	return &driver.ServerVersion{Version: proto.ParseVersion(c.version)}, nil
}

// The sink sends wait_for_async_insert only to versions that have it. The test server predates the
// setting, so its error shows that the setting was sent.
func TestWaitSettingDependsOnVersion(t *testing.T) {
	server := clickhousetest.Start(t, "")
	if len(server.Rows("SELECT name, value FROM system.settings WHERE name = 'wait_for_async_insert'")) > 0 {
		t.Skip("needs a server without asynchronous inserts")
	}
	server.Exec(plainTable)
	for version, want := range map[string]bool{"18.16.1": false, "21.10.1": false, "21.11.1": true, "25.3.1": true} {
		s := sinktest.Open(t, New, Options{URL: server.URL("weir"), PasswordFile: clickhousetest.PasswordFile(t)})
		s.idle[0].client = fakeVersion{s.idle[0].client, version}
		o := s.Deliver(t.Context(), sinktest.BatchOf("a"))[0]
		sent := strings.Contains(o.Reason, "Unknown setting wait_for_async_insert")
		if sent != want || !sent && o.Verdict != sinks.Delivered {
			t.Errorf("version %s: setting sent: %v, want %v; outcome %+v", version, sent, want, o)
		}
	}
}
