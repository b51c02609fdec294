// Package mysqltest is for weir's own tests; programs use package sinktest instead. It runs real
// MariaDB and MySQL servers. Each has its own data directory and can be killed and restarted.
package mysqltest

import (
	"database/sql"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Password is the password of every test user.
const Password = "s3cret-passw0rd"

// Server is a server with the database weir and the user weir, who has all privileges on
// it.
type Server struct {
	sinktest.Process
	// Address is the server's host:port. It is stable across restarts.
	Address string
	// Dir is the server's directory, which contains its socket.
	Dir string

	t  testing.TB
	db *sql.DB // connected as root
}

// Start runs MariaDB in a new data directory, with the given extra arguments.
func Start(t testing.TB, args ...string) *Server {
	t.Helper()
	const install = "Debian: apt-get install mariadb-server"
	program := sinktest.Program(t, "mariadbd", install)
	prepare := sinktest.Program(t, "mariadb-install-db", install)
	return start(t, program, prepare, []string{"--auth-root-authentication-method=normal", "--skip-test-db"}, args)
}

// StartMySQL is like Start for MySQL, which only make sinks-test installs.
func StartMySQL(t testing.TB, args ...string) *Server {
	t.Helper()
	program := sinktest.Installed(t, "mysql/bin/mysqld")
	return start(t, program, program, append([]string{"--initialize-insecure"}, args...),
		append([]string{"--mysqlx=OFF", "--performance-schema=OFF"}, args...))
}

// start runs prepare to create the data directory, and then program.
func start(t testing.TB, program, prepare string, prepareArgs, args []string) *Server {
	t.Helper()
	s := &Server{t: t, Address: testaddr.Reserve(t)}
	var err error
	if s.Dir, err = os.MkdirTemp("", "weir-mysql-"); err != nil { // socket paths must be short
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(s.Dir); err != nil {
			t.Error(err)
		}
	})
	data := "--datadir=" + filepath.Join(s.Dir, "data")
	// On startup a server deletes every temporary table in tmpdir, so servers must not share one.
	scratch := "--tmpdir=" + s.Dir
	user := "--user=root" // required to run the server as root
	if os.Getuid() != 0 {
		user = "--skip-name-resolve"
	}
	out, err := exec.Command(prepare, append([]string{
		"--no-defaults", data, scratch, user, "--innodb-flush-log-at-trx-commit=0",
	}, prepareArgs...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", prepare, err, out)
	}
	host, port, err := net.SplitHostPort(s.Address)
	if err != nil {
		t.Fatal(err)
	}
	args = append([]string{
		"--no-defaults", data, scratch, user, "--socket=" + s.Socket(), "--bind-address=" + host, "--port=" + port,
		"--innodb-buffer-pool-size=32M", "--skip-name-resolve",
	}, args...)
	s.db = s.open("")
	t.Cleanup(func() { s.db.Close() })
	s.Process = sinktest.Process{
		Command:    func() *exec.Cmd { return exec.Command(program, args...) },
		Log:        filepath.Join(s.Dir, "log"),
		Ready:      func() bool { return s.db.PingContext(t.Context()) == nil },
		StopSignal: syscall.SIGTERM,
	}
	s.Start(t)
	s.Exec("CREATE DATABASE weir", "CREATE USER weir IDENTIFIED BY '"+Password+"'", "GRANT ALL ON weir.* TO weir")
	s.db.Close()
	s.db = s.open("weir")
	return s
}

// Socket is the path of the server's Unix socket.
func (s *Server) Socket() string { return filepath.Join(s.Dir, "socket") }

func (s *Server) open(database string) *sql.DB {
	c := mysql.NewConfig()
	c.User, c.Net, c.Addr, c.DBName, c.Logger = "root", "unix", s.Socket(), database, &mysql.NopLogger{}
	login, err := mysql.NewConnector(c)
	if err != nil {
		s.t.Fatal(err)
	}
	db := sql.OpenDB(login)
	db.SetMaxIdleConns(-1) // idle connections would trip the goroutine leak check
	return db
}

// URL returns user's URL for the database weir, without a password.
func (s *Server) URL(user string) string { return "mysql://" + user + "@" + s.Address + "/weir" }

// PasswordFile returns the path of a file that contains Password.
func PasswordFile(t testing.TB) string {
	t.Helper()
	return sinktest.File(t, Password+"\n")
}

// Exec runs statements as root, in the database weir.
func (s *Server) Exec(statements ...string) {
	s.t.Helper()
	for _, one := range statements {
		if _, err := s.db.ExecContext(s.t.Context(), one); err != nil {
			s.t.Fatalf("%s: %v", one, err)
		}
	}
}

// Rows runs a query that selects an id and a payload.
func (s *Server) Rows(query string) (all []sinktest.Stored) {
	s.t.Helper()
	found, err := s.db.QueryContext(s.t.Context(), query)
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

// Stored returns the records in weir_records, unordered.
func (s *Server) Stored() []sinktest.Stored {
	s.t.Helper()
	return s.Rows("SELECT record_id, payload FROM weir_records")
}
