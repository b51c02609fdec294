//go:build !nopostgres

package pgsink

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// findTriggers tests these bits of tgtype: 1 is FOR EACH ROW, 2 BEFORE, 4 INSERT and 64 INSTEAD OF. An INSERT into the
// table fires only the row triggers of its partitions. The internal triggers are those of foreign keys.
const findTriggers = withPartitions + `SELECT DISTINCT tgname::text, tginitdeferred FROM pg_trigger JOIN tree ON tgrelid = id
	WHERE tgtype::int & (2 | 4 | 64) = 4 AND (tgtype::int & 1 = 1 OR tgrelid = to_regclass($1))
		AND tgenabled IN ('O', 'A') AND NOT tgisinternal ORDER BY 1`

// grouping says what ordered rows may share, so that no trigger sees a later row. See docs/sinks/sql.md, "Order".
type grouping int

const (
	shareStatement   grouping = iota
	shareTransaction          // An AFTER INSERT trigger fires at the end of its statement.
	shareNothing              // A deferred one fires at the commit.
)

// readGrouping returns what the table's triggers allow. harmless is Options.HarmlessTriggers.
func readGrouping(ctx context.Context, c *pgx.Conn, table, harmless string) (allowed grouping, err error) {
	rows, err := c.Query(ctx, findTriggers, table)
	if err != nil {
		return 0, err
	}
	ignored := strings.Split(harmless, ",")
	for i := range ignored {
		ignored[i] = strings.TrimSpace(ignored[i])
	}
	var name string
	var isDeferred bool
	_, err = pgx.ForEachRow(rows, []any{&name, &isDeferred}, func() error {
		switch {
		case slices.Contains(ignored, name):
		case isDeferred:
			allowed = shareNothing
		default:
			allowed = max(allowed, shareTransaction)
		}
		return nil
	})
	return allowed, err
}
