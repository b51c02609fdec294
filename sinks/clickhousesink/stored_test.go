//go:build !noclickhouse

package clickhousesink

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestDeliveredIsStored(t *testing.T) {
	server := clickhousetest.Start(t, "")
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	const (
		columns = "(record_id String, payload String) ENGINE = "
		engine  = "ReplacingMergeTree ORDER BY record_id"
	)
	open := func(t *testing.T, table string, o Options) *Sink {
		server.Exec("DROP TABLE IF EXISTS weir_records", "CREATE TABLE weir_records "+table)
		o.URL, o.PasswordFile = "clickhouse://weir@"+proxy.Address, clickhousetest.PasswordFile(t)
		return sinktest.Open(t, New, o)
	}
	t.Run("String", func(t *testing.T) {
		sinktest.WantIntact(t, open(t, columns+engine, Options{}), server.Stored, nil)
	})
	t.Run("FixedString", func(t *testing.T) {
		s := open(t, "(record_id String, payload FixedString(3)) ENGINE = "+engine, Options{})
		sinktest.WantIntact(t, s, server.Stored, func(p string) bool { return len(p) == 3 })
	})
	t.Run("a migration", func(t *testing.T) {
		s := open(t, "(record_id String, payload FixedString(3)) ENGINE = "+engine, Options{})
		before, after := sinktest.BatchOf("abc"), sinktest.BatchOf("longer")
		sinktest.DeliverAll(t, s, before)
		server.Exec("ALTER TABLE weir_records MODIFY COLUMN payload String")
		sinktest.DeliverAll(t, s, after)
		sinktest.WantOnce(t, server.Stored(), before, after)
	})
	t.Run("an error that quotes a value", func(t *testing.T) {
		s := open(t, "(record_id String, payload String, n Int32 MATERIALIZED toInt32(payload)) ENGINE = "+engine, Options{})
		o := s.Deliver(t.Context(), sinktest.BatchOf("hunter2"))[0]
		if o.Verdict != sinks.Reject || strings.Contains(o.Reason, "hunter") {
			t.Errorf("%+v", o)
		}
	})
	t.Run("refused on connecting", func(t *testing.T) {
		for table, reason := range map[string]string{
			columns + "Null": "not on disk", columns + "Memory": "not on disk",
			columns + "ReplacingMergeTree ORDER BY payload":                 "add record_id to ORDER BY",
			"(record_id FixedString(8), payload String) ENGINE = " + engine: "cuts ids",
		} {
			o := open(t, table, Options{}).Deliver(t.Context(), sinktest.BatchOf("a"))[0]
			if o.Verdict != sinks.Hold || !o.Unsent || !strings.Contains(o.Reason, reason) {
				t.Errorf("%s: %+v", table, o)
			}
		}
	})
	t.Run("full", func(t *testing.T) {
		server.Exec("CREATE DATABASE small")
		dir := server.Rows("SELECT name, data_path FROM system.databases WHERE name = 'small'")[0].Payload
		sinktest.SmallDisk(t, dir)
		server.Exec("CREATE TABLE small.t " + columns + engine)
		s := open(t, columns+engine, Options{Table: "small.t"})
		sinktest.WantStoredWhenFull(t, s, 64<<10, func() []sinktest.Stored {
			return server.Rows("SELECT record_id, payload FROM small.t")
		})
	})
	t.Run("slow link", func(t *testing.T) {
		sinktest.WantPatience(t, proxy, func(d time.Duration) sinks.Sink {
			return open(t, columns+engine, Options{Timeout: d})
		}, server.Stored)
	})
	t.Run("lost answers and a crash", func(t *testing.T) {
		crash := func() { server.Kill(); server.Restart() }
		sinktest.WantStoredAfterLostAnswers(t, open(t, columns+engine, Options{}), proxy, crash, server.Stored)
	})
}
