//go:build !nopostgres

package daemon

import (
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func TestAnOutboxIsNamedWhileItStandsStill(t *testing.T) {
	var hasQuery atomic.Bool
	silent := serveLogins(t, func(conn net.Conn) {
		const authenticatedAndReady = "R\x00\x00\x00\x08\x00\x00\x00\x00" + "Z\x00\x00\x00\x05I"
		_, _ = io.WriteString(conn, authenticatedAndReady) // without it, the test finds no query
		if readUntil(conn, "SELECT") != "" {
			hasQuery.Store(true)
			<-t.Context().Done()
		}
	})
	r := startStallRig(t, "source.outbox.url", "postgres://u@"+silent+"/d?sslmode=disable", "source.outbox.done", "delete")
	launchtest.Until(t, "a query", hasQuery.Load)
	launchtest.Until(t, "the stall", func() bool {
		return slices.ContainsFunc(r.lookForAMinute().Conditions, func(c admin.Condition) bool {
			return c.Name == "source_stalled" && c.Source == "outbox"
		})
	})
}
