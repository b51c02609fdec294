// Outbox relays the rows of a PostgreSQL table to weir, each exactly once, however often it is killed.
// It exits when the table is empty. The application inserts events in its own transactions, into
//
//	CREATE TABLE outbox (id bigserial PRIMARY KEY, payload bytea NOT NULL, number bigint UNIQUE);
//
// Ids have gaps and commit out of order, so the relay gives each row its record number itself.
//
// Usage: WEIR_SOCKET=… outbox postgres://…
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/jackc/pgx/v5"

	weir "github.com/weir-agent/weir/clients/go"
)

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
	// Rows before the first numbered one are done, even if weir has forgotten this name since.
	var done uint64
	if err := db.QueryRow(ctx, `SELECT coalesce(min(number) - 1, 0) FROM outbox`).Scan(&done); err != nil {
		return err
	}
	p := weir.NewProducer(weir.ProducerOptions{})
	defer p.Close(ctx)
	last, err := p.Resume(ctx, "outbox", done)
	for sent := uint64(1); err == nil && sent > 0; last += sent {
		sent, err = relayBatch(ctx, db, p, last)
	}
	return err
}

// relayBatch deletes the rows that weir has, which are those up to last, and sends the next ones. A
// row's number is committed before weir sees the row, so every run sends the same row under it.
func relayBatch(ctx context.Context, db *pgx.Conn, p *weir.Producer, last uint64) (sent uint64, err error) {
	if _, err := db.Exec(ctx, `DELETE FROM outbox WHERE number <= $1`, last); err != nil {
		return 0, err
	}
	_, err = db.Exec(ctx, `
		UPDATE outbox SET number = next.number
		FROM (SELECT id, (SELECT coalesce(max(number), $1) FROM outbox) + row_number() OVER (ORDER BY id) AS number
		      FROM outbox WHERE number IS NULL ORDER BY id LIMIT 500) next
		WHERE outbox.id = next.id`, last)
	if err != nil {
		return 0, err
	}
	rows, _ := db.Query(ctx, `SELECT payload FROM outbox WHERE number IS NOT NULL ORDER BY number`)
	var payload []byte
	var failed error // set by the callbacks, which have all run when Flush returns
	_, err = pgx.ForEachRow(rows, []any{&payload}, func() error {
		sent++
		return p.Send(ctx, payload, func(o weir.Outcome) { failed = errors.Join(failed, o.Err) })
	})
	if err := errors.Join(err, p.Flush(ctx)); err != nil {
		return 0, err
	}
	return sent, failed
}
