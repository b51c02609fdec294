//go:build !nopostgres

package pgsink

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sinks/internal/sqlsink/sqltest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// BenchmarkDeliver delivers batches to a real server.
func BenchmarkDeliver(b *testing.B) {
	server := pgtest.Start(b, "")
	server.Exec(plainTable)
	s := sinktest.Open(b, New, Options{URL: server.URL("weir"), PasswordFile: pgtest.PasswordFile(b)})
	sinktest.Bench(b, s)
}

func BenchmarkAgainstRelease(b *testing.B) {
	server := pgtest.Start(b, "")
	server.Exec(sqltest.OrdersTable, "CREATE ROLE writer LOGIN PASSWORD '"+pgtest.Password+"'", "GRANT ALL ON orders TO writer")
	for name, address := range map[string]string{"direct": server.Address, "PgBouncer": bouncer(b, server)} {
		b.Run(name, func(b *testing.B) {
			sqltest.CompareThroughput(b, "postgres", "postgres://writer@"+address+"/weir", pgtest.PasswordFile(b), server.Exec)
		})
	}
}
