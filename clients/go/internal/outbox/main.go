// Outbox relays the rows of a PostgreSQL table to weir, each once, however often it is killed. It exits
// when no row is left to send. The application inserts payloads in its own transactions, into
//
//	CREATE TABLE outbox (id bigserial PRIMARY KEY, payload bytea NOT NULL, batch text, refused text);
//	CREATE INDEX ON outbox (batch);
//
// A row is deleted only on proof that weir has it. Ids commit out of order, and repeat in other
// databases, so an id proves nothing. The relay therefore marks some rows with a random batch, and sends
// them in the order of their ids, each with the position "BATCH ID". A position that weir returns covers
// exactly the rows of that batch up to that id. If the relay is killed and returns to another weir, it
// sends that one batch again.
//
// A row that weir refuses stays in the table, with the reason in refused. Set that to NULL to try again.
//
// Usage: WEIR_SOCKET=… outbox postgres://…
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/ingest/frame"
)

type row struct {
	ID      int64
	Batch   string
	Payload []byte
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: outbox postgres://…")
	}
	if err := relay(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func relay(ctx context.Context, url string) error {
	db, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	// The lock waits until the last statement of a killed relay has ended.
	if _, err := db.Exec(ctx, `SELECT pg_advisory_lock('outbox'::regclass::int)`); err != nil {
		return err
	}
	// Each table has its own name, or the relays of two would fence each other.
	var name string
	err = db.QueryRow(ctx, `
		SELECT concat_ws(' ', 'outbox', current_database(), system_identifier, 'outbox'::regclass::oid)
		FROM pg_control_system()`).Scan(&name)
	for more := true; more && err == nil; {
		more, err = relayBatch(ctx, db, name)
	}
	return err
}

// relayBatch deletes the rows that weir has, and sends the next ones. It reports whether there were any.
func relayBatch(ctx context.Context, db *pgx.Conn, name string) (more bool, err error) {
	// Without StopAtRefusal, the position of a later row would cover a refused one.
	p := weir.NewProducer(weir.ProducerOptions{StopAtRefusal: true})
	defer p.Close(ctx)
	at, err := p.ResumePosition(ctx, name)
	if err != nil {
		return false, err
	}
	if batch, id, ok := strings.Cut(at.Position, " "); ok {
		if _, err := db.Exec(ctx, `DELETE FROM outbox WHERE batch = $1 AND id <= $2`, batch, id); err != nil {
			return false, err
		}
	}
	rows, err := nextBatch(ctx, db)
	if err != nil || len(rows) == 0 {
		return false, err
	}
	failed, err := send(ctx, p, rows)
	if !isRowsFault(err) {
		return true, err
	}
	log.Printf("row %d stays in the table: %v", failed.ID, err)
	_, err = db.Exec(ctx, `UPDATE outbox SET batch = NULL, refused = $1 WHERE id = $2`, err.Error(), failed.ID)
	return true, err
}

// nextBatch gives the oldest rows a new batch, and returns them once that is committed.
func nextBatch(ctx context.Context, db *pgx.Conn) ([]row, error) {
	rows, err := db.Query(ctx, `
		WITH marked AS (
			UPDATE outbox SET batch = $1
			WHERE id IN (SELECT id FROM outbox WHERE refused IS NULL ORDER BY id LIMIT 500)
			RETURNING id, batch, payload)
		SELECT * FROM marked ORDER BY id`, rand.Text())
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[row])
}

// send returns the first row that was not acked, and why.
func send(ctx context.Context, p *weir.Producer, rows []row) (row, error) {
	errs := make([]error, len(rows))
	for i, r := range rows {
		err := p.SendAt(ctx, r.Payload, fmt.Sprintf("%s %d", r.Batch, r.ID), func(o weir.Outcome) { errs[i] = o.Err })
		if err != nil {
			errs[i] = err
			break
		}
	}
	if err := p.Close(ctx); err != nil {
		return row{}, err
	}
	for i, err := range errs {
		if err != nil {
			return rows[i], err
		}
	}
	return row{}, nil
}

// isRowsFault tells a row that is empty or too large from trouble that any row would have.
func isRowsFault(err error) bool {
	if nack, ok := errors.AsType[*weir.NackError](err); ok {
		return nack.Reason == frame.PayloadTooLarge
	}
	return errors.Is(err, weir.ErrEmpty) || errors.Is(err, weir.ErrTooLarge)
}
