//go:build !nopostgres

package pgsink

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
)

// findTriggers tests these bits of tgtype: 1 is FOR EACH ROW, 2 BEFORE, 4 INSERT and 64 INSTEAD OF. An INSERT into the
// table fires only the row triggers of its partitions. The internal triggers are those of foreign keys.
const findTriggers = withPartitions + `SELECT DISTINCT tgname::text FROM pg_trigger JOIN tree ON tgrelid = id
	WHERE tgtype::int & (2 | 4 | 64) = 4 AND (tgtype::int & 1 = 1 OR tgrelid = to_regclass($1))
		AND tgenabled IN ('O', 'A') AND NOT tgisinternal ORDER BY 1`

// readTriggers returns the names of the table's AFTER INSERT triggers. They fire at the end of a statement, so with
// OrderedBatches they see the later records of a key. See docs/sinks/postgres.md, "Order".
func readTriggers(ctx context.Context, c *pgx.Conn, name string) ([]string, error) {
	rows, err := c.Query(ctx, findTriggers, name)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// triggerWarnings logs each trigger once. It is safe for concurrent use.
type triggerWarnings struct {
	log    atomic.Pointer[slog.Logger] // nil until Abilities.LogTo is called
	logged sync.Map                    // by the trigger's name
}

func (w *triggerWarnings) warn(table string, triggers []string) {
	log := w.log.Load()
	if log == nil {
		return
	}
	for _, name := range triggers {
		if _, logged := w.logged.LoadOrStore(name, true); !logged {
			log.Warn("with sink.postgres.ordered_batches, an AFTER INSERT trigger also sees the later records "+
				"of a key; turn the setting off if the trigger needs them one at a time (docs/sinks/postgres.md)",
				"table", table, "trigger", name)
		}
	}
}
