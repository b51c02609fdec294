// Package clickhousetest is for weir's own tests; programs use package sinktest instead. It runs
// real ClickHouse servers. Each has its own data directory and can be killed and restarted.
package clickhousetest

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/ClickHouse/clickhouse-go/v2"
	"github.com/ClickHouse/clickhouse-go/v2/lib/driver"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Password is the password of the users weir and reader.
const Password = "s3cret-passw0rd"

const (
	config = `<yandex>
<logger><level>warning</level><console>1</console></logger>
<listen_host>127.0.0.1</listen_host>
<tcp_port>%s</tcp_port>
<path>%s/</path>
<tmp_path>%s/</tmp_path>
<mark_cache_size>100000000</mark_cache_size>
<users_config>users.xml</users_config>
<default_profile>default</default_profile>
<default_database>default</default_database>%s
</yandex>
`
	users = `<yandex>
<profiles><default><max_threads>1</max_threads></default><reader><readonly>1</readonly></reader></profiles>
<quotas><default/></quotas>
<users>
<default><password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></default>
<weir><password>` + Password + `</password><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota></weir>
<reader><password>` + Password + `</password><networks><ip>127.0.0.1</ip></networks><profile>reader</profile><quota>default</quota></reader>
</users>
</yandex>
`
)

// Server is a ClickHouse server with the users weir and reader (read-only).
type Server struct {
	sinktest.Process
	// Address is the server's host:port. It is stable across restarts.
	Address string

	t testing.TB
}

// Start runs a server in a new data directory. more is added to its configuration.
func Start(t testing.TB, more string) *Server {
	t.Helper()
	program := sinktest.Program(t, "clickhouse-server", "Debian: apt-get install clickhouse-server")
	s := &Server{t: t, Address: testaddr.Reserve(t)}
	dir := t.TempDir()
	_, port, err := net.SplitHostPort(s.Address)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "config.xml")
	sinktest.WriteFile(t, file, fmt.Sprintf(config, port, filepath.Join(dir, "data"), filepath.Join(dir, "temporary"),
		more))
	sinktest.WriteFile(t, filepath.Join(dir, "users.xml"), users)
	s.Process = sinktest.Process{
		Command: func() *exec.Cmd { return exec.Command(program, "--config-file="+file) },
		Log:     filepath.Join(dir, "log"),
		Ready: func() bool {
			db := s.connect()
			defer db.Close()
			return db.Ping(t.Context()) == nil
		},
	}
	s.Start(t)
	return s
}

// URL returns user's URL for the default database, without a password.
func (s *Server) URL(user string) string {
	return "clickhouse://" + user + "@" + s.Address + "/default"
}

// PasswordFile returns the path of a file that contains Password.
func PasswordFile(t testing.TB) string {
	t.Helper()
	return sinktest.File(t, Password+"\n")
}

func (s *Server) connect() driver.Conn {
	s.t.Helper()
	db, err := clickhouse.Open(&clickhouse.Options{Addr: []string{s.Address}})
	if err != nil {
		s.t.Fatal(err)
	}
	return db
}

// Exec runs statements.
func (s *Server) Exec(statements ...string) {
	s.t.Helper()
	db := s.connect()
	defer db.Close()
	for _, one := range statements {
		if err := db.Exec(s.t.Context(), one); err != nil {
			s.t.Fatalf("%s: %v", one, err)
		}
	}
}

// Rows runs a query that selects an id and a payload.
func (s *Server) Rows(query string) (all []sinktest.Stored) {
	s.t.Helper()
	db := s.connect()
	defer db.Close()
	found, err := db.Query(s.t.Context(), query)
	if err != nil {
		s.t.Fatal(err)
	}
	defer found.Close()
	for found.Next() {
		var r sinktest.Stored
		if err := found.Scan(&r.ID, &r.Payload); err != nil {
			s.t.Fatal(err)
		}
		all = append(all, r)
	}
	if err := found.Err(); err != nil {
		s.t.Fatal(err)
	}
	return all
}

// Stored returns the records in weir_records, deduplicated and unordered.
func (s *Server) Stored() []sinktest.Stored {
	s.t.Helper()
	return s.Rows("SELECT record_id, payload FROM weir_records FINAL")
}
