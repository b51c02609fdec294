//go:build !nomysql

package mysqlsink

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestRecovery(t *testing.T) { testRecovery(t, mysqltest.Start(t)) }

func TestRecoveryInMySQL(t *testing.T) { testRecovery(t, mysqltest.StartMySQL(t)) }

func testRecovery(t *testing.T, server *mysqltest.Server) {
	server.Exec("CREATE USER writer IDENTIFIED BY '" + mysqltest.Password + "'")
	const grant = "GRANT SELECT, INSERT, UPDATE ON weir_records TO writer"
	for name, fault := range map[string]struct {
		begin, end string
		drops      bool
	}{
		"privileges revoked":  {"REVOKE ALL ON weir_records FROM writer", grant, false},
		"only INSERT revoked": {"REVOKE INSERT ON weir_records FROM writer", grant, false},
		"table created again": {"DROP TABLE weir_records", plainTable, true},
	} {
		t.Run(name, func(t *testing.T) {
			recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
				server.Exec("DROP TABLE IF EXISTS weir_records", plainTable, grant)
				o := Options{URL: server.URL("writer"), PasswordFile: mysqltest.PasswordFile(t)}
				return recoverytest.Fixture{
					Sink:    sinktest.Open(t, New, o),
					Target:  "weir_records",
					Stored:  func(string) []sinktest.Stored { return server.Stored() },
					Break:   func() { server.Exec(fault.begin) },
					Restore: func() { server.Exec(fault.end) },
					Drops:   fault.drops,
				}
			})
		})
	}
}
