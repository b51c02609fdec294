//go:build !nopostgres

package pgsink

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestRecovery(t *testing.T) {
	server := pgtest.Start(t, "")
	server.Exec("CREATE ROLE writer LOGIN PASSWORD '" + pgtest.Password + "'")
	const (
		grant = "GRANT INSERT, SELECT ON weir_records TO writer"
		// The table is created in several steps, between which the sink inserts.
		withoutKey = "CREATE TABLE weir_records (record_id text, payload bytea NOT NULL)"
		addKey     = "ALTER TABLE weir_records ADD PRIMARY KEY (record_id)"
	)
	for name, fault := range map[string]struct {
		begin string
		end   []string
		drops bool
	}{
		"privileges revoked":  {"REVOKE ALL ON weir_records FROM writer", []string{grant}, false},
		"table created again": {"DROP TABLE weir_records", []string{withoutKey, grant, addKey}, true},
	} {
		t.Run(name, func(t *testing.T) {
			recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
				server.Exec("DROP TABLE IF EXISTS weir_records", plainTable, grant)
				o := Options{URL: server.URL("writer"), PasswordFile: pgtest.PasswordFile(t)}
				return recoverytest.Fixture{
					Sink:    sinktest.Open(t, New, o),
					Target:  "weir_records",
					Stored:  func(string) []sinktest.Stored { return server.Stored() },
					Break:   func() { server.Exec(fault.begin) },
					Restore: func() { server.Exec(fault.end...) },
					Drops:   fault.drops,
				}
			})
		})
	}
}
