//go:build servers && faults && linux

package destinations

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/sinks/pgsink/pgtest"
)

const outboxTable = "CREATE TABLE outbox (id bigserial PRIMARY KEY, payload bytea NOT NULL, batch text, refused text)"

// The relay moves between two weirs, and finds the same ids in its table each time, as after a restore.
func TestOutboxDeletesOnlyWhatIsStored(t *testing.T) {
	db, outbox := pgtest.Start(t, ""), launchtest.Build(t, "clients/go/internal/outbox")
	db.Exec(outboxTable, "INSERT INTO outbox (id, payload) VALUES (3, ''), (7, repeat('x', 100000)::bytea)")
	config := filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, config, "[socket]\nmax_payload_bytes = \"64KiB\"\n")
	dirs := []string{filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")}
	for _, dir := range dirs {
		weirtest.Start(t, dir, "--config", config)
	}
	for run := range 3 {
		dir := dirs[run%2]
		db.Exec("UPDATE outbox SET refused = NULL", fmt.Sprintf("INSERT INTO outbox (id, payload, batch) "+
			"SELECT 2 * n, ('%d ' || n)::bytea, 'of a killed relay' FROM generate_series(0, 599) n", run))
		cmd := exec.Command(outbox, db.URL("weir")+"?password="+pgtest.Password)
		cmd.Env = append(os.Environ(), "WEIR_SOCKET="+filepath.Join(dir, "weir.sock"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("run %d: %v\n%s", run, err, out)
		}
		weirtest.AwaitEmpty(t, dir)
		copies := weirtest.Delivered(t, dir).Counts()
		for n := range 600 {
			if got := copies[fmt.Sprint(run, " ", n)]; got != 1 {
				t.Fatalf("run %d: row %d arrived %d times", run, n, got)
			}
		}
	}
	conn := db.Connect()
	defer conn.Close(t.Context())
	var left, refused int
	err := conn.QueryRow(t.Context(), "SELECT count(*), count(refused) FROM outbox").Scan(&left, &refused)
	if left != 2 || refused != 2 {
		t.Errorf("%d rows are left, and %d refused: %v", left, refused, err)
	}
}
