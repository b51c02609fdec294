//go:build !noclickhouse

package clickhousesink

import (
	"fmt"
	"testing"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

const plainTable = "CREATE TABLE weir_records (record_id String, payload String) ENGINE = ReplacingMergeTree ORDER " +
	"BY record_id"

func TestSuite(t *testing.T) {
	server := clickhousetest.Start(t, "")
	n := 0
	sinktest.Run(t, func(t *testing.T) sinktest.Fixture {
		n++
		table := fmt.Sprintf("suite_%d", n)
		// The Memory engine keeps insertion order and duplicates.
		server.Exec("CREATE TABLE " + table + " (record_id String, payload String) ENGINE = Memory")
		proxy := sinktest.NewProxy(t, "tcp", server.Address)
		s := sinktest.Open(t, New, Options{
			URL: "clickhouse://weir@" + proxy.Address, PasswordFile: clickhousetest.PasswordFile(t), Table: table,
			AcceptLoss: true,
		})
		return sinktest.Fixture{Sink: s, Stall: proxy.Stall, Got: func() (all [][]byte) {
			for _, r := range server.Rows("SELECT record_id, payload FROM " + table) {
				all = append(all, []byte(r.Payload))
			}
			return all
		}}
	})
}

// BenchmarkDeliver delivers batches to a real server.
func BenchmarkDeliver(b *testing.B) {
	server := clickhousetest.Start(b, "")
	server.Exec(plainTable)
	sinktest.Bench(b, sinktest.Open(b, New, Options{
		URL:          server.URL("weir"),
		PasswordFile: clickhousetest.PasswordFile(b),
	}))
}
