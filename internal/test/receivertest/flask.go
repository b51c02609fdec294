package receivertest

import (
	_ "embed"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

//go:embed app.py
var flaskApp string

// Flask runs an application that returns 500 on an exception. That happens for a record that lacks
// the expected field, and for every record if the table is missing, as it might be before a
// migration. It deduplicates by record id.
func Flask(t testing.TB) *Receiver {
	t.Helper()
	python := Cached(t, "flask/bin/python")
	r := newReceiver(t)
	database := filepath.Join(r.dir, "records.db")
	sql := func(statement string) []byte {
		t.Helper()
		const program = "import sqlite3, sys\n" +
			"with sqlite3.connect(sys.argv[1]) as db:\n" +
			" for row in db.execute(sys.argv[2]): print(*row)"
		out, err := exec.CommandContext(t.Context(), python, "-c", program, database, statement).Output()
		if err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
		return out
	}
	sql("PRAGMA journal_mode = WAL")
	sql("CREATE TABLE records (key TEXT PRIMARY KEY, n INTEGER NOT NULL)")
	r.write("app.py", flaskApp)
	host, port, err := net.SplitHostPort(r.Address)
	if err != nil {
		t.Fatal(err)
	}
	r.Command = func() *exec.Cmd {
		cmd := exec.Command(python, "-m", "flask", "run", "--host", host, "--port", port)
		cmd.Dir, cmd.Env = r.dir, append(os.Environ(), "DATABASE="+database)
		return cmd
	}
	r.Record = func(n int) string { return fmt.Sprintf(`{"n":%d}`, n) }
	r.Bad = func(n int) string { return fmt.Sprintf(`{"number":%d}`, n) }
	r.Break = func() { sql("ALTER TABLE records RENAME TO later") }
	r.Mend = func() { sql("ALTER TABLE later RENAME TO records") }
	r.Stored = func() []int { return numbers(t, sql("SELECT n FROM records"), func(n int) int { return n }) }
	r.Start(t)
	return r
}
