//go:build !noclickhouse

package clickhousesink

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Checks how the sink classifies a real server's responses.
func TestOutcomes(t *testing.T) {
	server := clickhousetest.Start(t, "")
	const engine = " ENGINE = ReplacingMergeTree ORDER BY record_id"
	server.Exec("CREATE TABLE numbers (n UInt64) ENGINE = TinyLog")
	for i, tc := range []struct {
		name   string
		table  string // the DDL after CREATE TABLE name
		opts   Options
		batch  sinks.Batch
		want   string
		reason string
	}{
		{
			"bytes", "(record_id String, payload String)" + engine,
			Options{},
			sinktest.BatchOf("a", "\x00\xff'`"),
			"delivered", "",
		},
		{
			"ids as bytes", "(record_id FixedString(32), payload String)" + engine,
			Options{IDType: TypeBinary},
			sinktest.BatchOf("a", "b"), "delivered", "",
		},
		{"no table", "", Options{Table: "nothing"}, sinktest.BatchOf("a"), "hold", "code 60: "},
		{"no database", "", Options{Table: "no.thing"}, sinktest.BatchOf("a"), "hold", "code "},
		{"no column", "(record_id String)" + engine, Options{}, sinktest.BatchOf("a"), "hold", "code 16: "},
		{
			"another type", "(record_id String, payload UInt64)" + engine,
			Options{},
			sinktest.BatchOf("a"), "hold",
			"sink.clickhouse.table: column payload: ",
		},
		{
			"a reader", "(record_id String, payload String)" + engine,
			Options{URL: "reader"},
			sinktest.BatchOf("a"), "hold",
			"code 164: ",
		},
		{"no such user", "", Options{URL: "nobody"}, sinktest.BatchOf("a"), "hold", "code 192: "},
		{
			"a view that refuses", "(record_id String, payload String)" + engine,
			Options{Table: "strict"},
			sinktest.BatchOf("1", "bad"), "reject", "code 6: ",
		},
		{
			"the same, alone", "", Options{Table: "strict"}, sinktest.BatchOf("bad"), "reject", "code 6: ",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := tc.opts
			if tc.table != "" {
				if o.Table == "" {
					o.Table = fmt.Sprintf("outcome_%d", i)
				}
				server.Exec("CREATE TABLE " + o.Table + " " + tc.table)
			}
			if o.Table == "strict" && tc.table != "" {
				server.Exec("CREATE MATERIALIZED VIEW strict_view TO numbers AS SELECT toUInt64(payload) AS n FROM strict")
			}
			user := o.URL
			if user == "" {
				user = "weir"
			}
			o.URL, o.PasswordFile = server.URL(user), clickhousetest.PasswordFile(t)
			for _, got := range sinktest.Open(t, New, o).Deliver(t.Context(), tc.batch) {
				word := got.Verdict.String()
				if got.Isolated {
					word += " i"
				}
				if word != tc.want || !strings.Contains(got.Reason, tc.reason) ||
					strings.Contains(got.Reason, clickhousetest.Password) {
					t.Errorf("got %+v, want %s with %q", got, tc.want, tc.reason)
				}
			}
		})
	}
}

// Every optional column gets the right value.
func TestAllColumns(t *testing.T) {
	server := clickhousetest.Start(t, "")
	server.Exec("CREATE TABLE t (record_id String, payload String, s String, n UInt64, at DateTime) ENGINE = TinyLog")
	s := sinktest.Open(t, New, Options{
		URL: server.URL("weir"), PasswordFile: clickhousetest.PasswordFile(t), Table: "default.t", SegmentColumn: "s",
		IndexColumn: "n", AppendedColumn: "at",
	})
	b := sinktest.BatchOf("a", "b")
	sinktest.DeliverAll(t, s, b)
	got := server.Rows("SELECT record_id, concat(payload, '|', s, '|', toString(n), '|', toString(toUInt32(at))) FROM t")
	for i, r := range b.Records {
		if want := fmt.Sprintf("%s|%s|%d|%d", r.Payload, r.Segment, r.Index,
			r.Appended.Unix()); got[i].ID != r.ID.String() || got[i].Payload != want {
			t.Errorf("got %q, want %q", got[i], want)
		}
	}
}

// The server is down at first, and is later killed with statements in flight. Readers see each
// record once.
func TestDeliveryResumesAfterOutage(t *testing.T) {
	server := clickhousetest.Start(t, "")
	server.Exec(plainTable)
	server.Kill()
	s := sinktest.Open(t, New, Options{URL: server.URL("weir"), PasswordFile: clickhousetest.PasswordFile(t)})
	b := sinktest.Batch("first", 10)
	if o := s.Deliver(t.Context(), b)[9]; o.Verdict != sinks.Retry ||
		!strings.Contains(o.Reason, "connection refused") {
		t.Errorf("without a server: %+v", o)
	}
	server.Restart()
	sinktest.DeliverAll(t, s, b)
	sinktest.DeliverAll(t, s, b)
	all := sinktest.UnderKills(t, s, 3, server.Kill, server.Restart)
	sinktest.WantOnce(t, server.Stored(), append(all, b)...)
}

// A statement to a stalled server times out and can be retried.
func TestTimeout(t *testing.T) {
	server := clickhousetest.Start(t, "")
	server.Exec(plainTable)
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	s := sinktest.Open(t, New, Options{
		URL: "clickhouse://weir@" + proxy.Address, PasswordFile: clickhousetest.PasswordFile(t),
		Timeout: 500 * time.Millisecond,
	})
	_, release := proxy.Stall()
	b := sinktest.Batch("b", 5)
	if o := s.Deliver(t.Context(), b)[0]; o.Verdict != sinks.Retry || o.Reason != "timed out waiting for a response" {
		t.Errorf("%+v", o)
	}
	release()
	s.opts.Timeout = time.Minute
	sinktest.DeliverAll(t, s, b)
	sinktest.WantOnce(t, server.Stored(), b)
}

// A stalled server does not block Close.
func TestCloseWithStalledServer(t *testing.T) {
	server := clickhousetest.Start(t, "")
	server.Exec(plainTable)
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	s := sinktest.Open(t, New, Options{
		URL:          "clickhouse://weir@" + proxy.Address,
		PasswordFile: clickhousetest.PasswordFile(t),
	})
	sinktest.DeliverAll(t, s, sinktest.Batch("before", 1))
	reached, release := proxy.Stall()
	defer release()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-reached
		cancel()
	}()
	if o := s.Deliver(ctx, sinktest.Batch("held", 1))[0]; o.Verdict != sinks.Retry {
		t.Errorf("%+v", o)
	}
	sinktest.CloseWithin(t, s, 10*time.Second)
	if o := s.Deliver(t.Context(), sinktest.Batch("late", 1))[0]; o.Verdict != sinks.Retry {
		t.Errorf("after Close: %+v", o)
	}
}

// A missing password file holds delivery, and a new one takes effect on the next connection.
func TestCredentialsAreReloaded(t *testing.T) {
	server := clickhousetest.Start(t, "")
	server.Exec(plainTable)
	file := sinktest.File(t, "wrong")
	s := sinktest.Open(t, New, Options{URL: server.URL("weir"), PasswordFile: file})
	sinktest.WantReload(t, s, file, "code 193", "sink.clickhouse.password_file: open ", clickhousetest.Password)
}

func TestTLS(t *testing.T) {
	ours, other := sinktest.NewAuthority(t, "ours"), sinktest.NewAuthority(t, "other")
	dir := t.TempDir()
	cert, key := ours.Issue(t, "server")
	sinktest.WriteFile(t, filepath.Join(dir, "crt"), string(cert))
	sinktest.WriteFile(t, filepath.Join(dir, "key"), string(key))
	address := testaddr.Reserve(t)
	server := clickhousetest.Start(t,
		fmt.Sprintf("<tcp_port_secure>%s</tcp_port_secure><openSSL><server><certificateFile>%s/crt</certificateFile>"+
			"<privateKeyFile>%[2]s/key</privateKeyFile><verificationMode>none</verificationMode></server></openSSL>",
			strings.TrimPrefix(address, "127.0.0.1:"), dir))
	server.Exec(plainTable)
	ca, _, _ := ours.Files(t, "weir")
	otherCA, _, _ := other.Files(t, "weir")
	for _, tc := range []struct {
		name   string
		opts   Options
		want   sinks.Verdict
		reason string
	}{
		{"authority given", Options{CAFile: ca}, sinks.Delivered, ""},
		{"unknown authority", Options{CAFile: otherCA}, sinks.Retry, "unknown authority"},
		{"system CAs", Options{TLS: true}, sinks.Retry, "unknown authority"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := tc.opts
			o.URL, o.PasswordFile = "clickhouse://weir@"+address, clickhousetest.PasswordFile(t)
			got := sinktest.Open(t, New, o).Deliver(t.Context(), sinktest.Batch(tc.name, 1))[0]
			if got.Verdict != tc.want || !strings.Contains(got.Reason, tc.reason) {
				t.Errorf("got %+v, want %v with %q", got, tc.want, tc.reason)
			}
		})
	}
}

func TestColumnNamesMayContainDots(t *testing.T) {
	server := clickhousetest.Start(t, "")
	server.Exec("CREATE TABLE t (`record.id` String, `record.payload` String) ENGINE = TinyLog")
	s := sinktest.Open(t, New, Options{
		URL: server.URL("weir"), PasswordFile: clickhousetest.PasswordFile(t),
		Table: "default.t", IDColumn: "record.id", PayloadColumn: "record.payload",
	})
	b := sinktest.BatchOf("a", "b")
	if o := s.Deliver(t.Context(), b)[0]; o.Verdict != sinks.Delivered {
		t.Fatalf("got %+v, want delivered", o)
	}
	sinktest.WantOnce(t, server.Rows("SELECT * FROM t"), b)
}
