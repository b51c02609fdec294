// Package pgtest is for weir's own tests; programs use package sinktest instead. It runs real
// PostgreSQL servers. Each has its own data directory and can be killed and restarted.
package pgtest

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Password is the password of every test user.
const Password = "s3cret-passw0rd"

// Server is a PostgreSQL server with the database weir and the superuser weir, who needs Password
// over TCP but not over the Unix socket.
type Server struct {
	sinktest.Process
	// Address is the server's host:port. It is stable across restarts.
	Address string
	// Dir is the server's directory, which contains its socket.
	Dir string

	t     testing.TB
	bin   string
	owner *syscall.Credential
}

// binaries returns the directory of the server's programs, or calls sinktest.SkipMissing.
func binaries(t testing.TB) string {
	t.Helper()
	testtier.Full(t)
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if err != nil {
		t.Fatal(err)
	}
	if path, err := exec.LookPath("initdb"); err == nil {
		if path, err = filepath.EvalSymlinks(path); err == nil {
			found = append(found, path)
		}
	}
	if len(found) > 0 {
		slices.Sort(found)
		return filepath.Dir(found[len(found)-1])
	}
	sinktest.SkipMissing(t, "PostgreSQL", "Debian: apt-get install postgresql")
	return ""
}

// Start runs a server in a new data directory. more is added to its configuration.
func Start(t testing.TB, more string) *Server {
	t.Helper()
	s := newServer(t)
	s.Write("password", Password)
	s.do("initdb", "-D", s.data(), "-U", "weir", "--auth-local=trust", "--auth-host=scram-sha-256",
		"--pwfile="+filepath.Join(s.Dir, "password"), "--encoding=UTF8", "--no-locale", "--no-sync")
	s.start(more)
	s.Exec("CREATE DATABASE weir")
	return s
}

// newServer returns a server with an empty directory.
func newServer(t testing.TB) *Server {
	t.Helper()
	s := &Server{t: t, bin: binaries(t), Address: testaddr.Reserve(t)}
	var err error
	// The server refuses to run as root, and another user could not enter t.TempDir.
	if s.Dir, err = os.MkdirTemp("", "weir-postgres-"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(s.Dir); err != nil {
			t.Error(err)
		}
	})
	s.chooseOwner()
	return s
}

// start configures the data directory and runs the server.
func (s *Server) start(more string) {
	t := s.t
	t.Helper()
	host, port, err := net.SplitHostPort(s.Address)
	if err != nil {
		t.Fatal(err)
	}
	s.Write("data/postgresql.auto.conf",
		fmt.Sprintf("listen_addresses = '%s'\nport = %s\nunix_socket_directories = '%s'\n%s", host, port, s.Dir, more))
	s.Process = sinktest.Process{
		Command: func() *exec.Cmd { return s.command("postgres", "-D", s.data()) },
		Log:     filepath.Join(s.Dir, "log"),
		Ready:   s.ready,
		// The children of a killed server take a moment to exit.
		RestartOn:  "pre-existing shared memory block",
		StopSignal: syscall.SIGQUIT, // immediate shutdown, including child processes
	}
	s.Start(t)
}

func (s *Server) data() string { return filepath.Join(s.Dir, "data") }

// chooseOwner picks an unprivileged user to own Dir and run the server, if this process is root.
func (s *Server) chooseOwner() {
	s.t.Helper()
	if os.Getuid() != 0 {
		return
	}
	owner, err := user.Lookup("postgres")
	if err != nil {
		owner, err = user.Lookup("nobody")
	}
	if err != nil {
		s.t.Fatal(err)
	}
	uid, err := strconv.ParseUint(owner.Uid, 10, 32)
	if err != nil {
		s.t.Fatal(err)
	}
	gid, err := strconv.ParseUint(owner.Gid, 10, 32)
	if err != nil {
		s.t.Fatal(err)
	}
	s.owner = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	s.chown(s.Dir)
}

func (s *Server) chown(path string) {
	s.t.Helper()
	if s.owner == nil {
		return
	}
	if err := os.Chown(path, int(s.owner.Uid), int(s.owner.Gid)); err != nil {
		s.t.Fatal(err)
	}
}

// Write writes a file in Dir that only the server can read.
func (s *Server) Write(name, text string) (path string) {
	s.t.Helper()
	path = filepath.Join(s.Dir, name)
	sinktest.WriteFile(s.t, path, text)
	s.chown(path)
	return path
}

func (s *Server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	cmd.Dir = s.Dir
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	if s.owner != nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.owner}
	}
	return cmd
}

func (s *Server) do(program string, args ...string) {
	s.t.Helper()
	if out, err := s.command(program, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s: %v\n%s", program, err, out)
	}
}

// ready reports whether the server accepts logins.
func (s *Server) ready() bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
	defer cancel()
	conn, err := pgx.Connect(ctx, s.admin("postgres"))
	if err != nil {
		return false
	}
	_ = conn.Close(ctx) // only a probe
	return true
}

// admin returns the superuser's URL over the Unix socket.
func (s *Server) admin(database string) string {
	_, port, _ := net.SplitHostPort(s.Address)
	return fmt.Sprintf("postgres://weir@/%s?host=%s&port=%s&client_encoding=UTF8",
		database, url.QueryEscape(s.Dir), port)
}

// URL returns user's URL for the database weir, without a password.
func (s *Server) URL(user string) string { return "postgres://" + user + "@" + s.Address + "/weir" }

// PasswordFile returns the path of a file that contains Password.
func PasswordFile(t testing.TB) string {
	t.Helper()
	return sinktest.File(t, Password+"\n")
}

// Connect connects to the database weir as the superuser. The connection is closed when the test
// ends.
func (s *Server) Connect() *pgx.Conn {
	s.t.Helper()
	return s.connect("weir")
}

func (s *Server) connect(database string) *pgx.Conn {
	s.t.Helper()
	conn, err := pgx.Connect(s.t.Context(), s.admin(database))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close(context.Background()) }) // the server may be gone
	return conn
}

// Exec runs statements as the superuser. All but CREATE DATABASE run in the database weir.
func (s *Server) Exec(statements ...string) {
	s.t.Helper()
	for _, sql := range statements {
		database := "weir"
		if strings.HasPrefix(sql, "CREATE DATABASE") {
			database = "postgres"
		}
		conn := s.connect(database)
		if _, err := conn.Exec(s.t.Context(), sql); err != nil {
			s.t.Fatalf("%s: %v", sql, err)
		}
		if err := conn.Close(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
	}
}

// Stored returns the records in weir_records, unordered.
func (s *Server) Stored() []sinktest.Stored {
	s.t.Helper()
	conn := s.Connect()
	defer conn.Close(s.t.Context())
	found, err := conn.Query(s.t.Context(), "SELECT record_id, payload FROM weir_records")
	if err != nil {
		s.t.Fatal(err)
	}
	all, err := pgx.CollectRows(found, func(row pgx.CollectableRow) (r sinktest.Stored, err error) {
		var payload []byte
		err = row.Scan(&r.ID, &payload)
		r.Payload = string(payload)
		return r, err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	return all
}
