//go:build !noclickhouse

package clickhousesink

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// lockingSink holds a lock during each call.
type lockingSink struct {
	sinks.Sink
	lock sync.Locker
}

func (s lockingSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	s.lock.Lock()
	defer s.lock.Unlock()
	return s.Sink.Deliver(ctx, b)
}

func TestRecovery(t *testing.T) {
	server := clickhousetest.Start(t, "")
	// Old servers have no GRANT, and take permissions only from this file.
	file := filepath.Join(filepath.Dir(server.Log), "users.xml")
	users, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	allowDatabase := func(name string) {
		allow := "<weir><allow_databases><database>" + name + "</database></allow_databases>"
		sinktest.WriteFile(t, file+".new", strings.Replace(string(users), "<weir>", allow, 1))
		if err := os.Rename(file+".new", file); err != nil { // the server also polls the file
			t.Fatal(err)
		}
		server.Exec("SYSTEM RELOAD CONFIG")
	}
	// ClickHouse 18.16 can crash when an insert meets a table that is being created or dropped.
	var schema sync.RWMutex
	betweenInserts := func(statement string) {
		schema.Lock()
		defer schema.Unlock()
		server.Exec(statement)
	}
	for name, fault := range map[string]recoverytest.Fixture{
		"permission withdrawn": {
			Break:   func() { allowDatabase("other") },
			Restore: func() { allowDatabase("default") },
		},
		"table created again": {
			Break:   func() { betweenInserts("DROP TABLE weir_records") },
			Restore: func() { betweenInserts(plainTable) },
			Drops:   true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
				server.Exec("DROP TABLE IF EXISTS weir_records", plainTable)
				f := fault
				o := Options{URL: server.URL("weir"), PasswordFile: clickhousetest.PasswordFile(t)}
				f.Sink = lockingSink{Sink: sinktest.Open(t, New, o), lock: schema.RLocker()}
				f.Target = "weir_records"
				f.Stored = func(string) []sinktest.Stored { return server.Stored() }
				return f
			})
		})
	}
}
