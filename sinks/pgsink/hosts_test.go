//go:build !nopostgres

package pgsink

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/hangtest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestTheHostAfterOneThatHangsIsReached(t *testing.T) {
	server := pgtest.Start(t, "")
	server.Exec("CREATE TABLE reached (record_id text PRIMARY KEY, payload bytea NOT NULL)")
	s := sinktest.Open(t, New, Options{
		URL:          "postgres://weir@" + hangtest.Listen(t) + "," + server.Address + "/weir",
		PasswordFile: pgtest.PasswordFile(t), Table: "reached", ConnectTimeout: 4 * time.Second, Timeout: 3 * time.Second,
	})
	defer s.Close()
	if o := s.Deliver(t.Context(), sinktest.Batch("a", 1))[0]; o.Verdict != sinks.Delivered {
		t.Fatalf("%+v", o)
	}
}
