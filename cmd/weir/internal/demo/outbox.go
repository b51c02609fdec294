package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/outboxrig"
)

// runOutbox commits and rolls back events in a temporary PostgreSQL, while the weirs that relay them fail.
func runOutbox(ctx context.Context, weir string, out io.Writer) (err error) {
	address, err := launch.FreeAddress()
	if err != nil {
		return err
	}
	cluster, err := outboxrig.StartCluster(ctx, address)
	defer func() { err = errors.Join(err, cluster.Close()) }()
	if err != nil {
		return err
	}
	app, err := cluster.NewApp(ctx, weir, "shop", "")
	defer func() { err = errors.Join(err, app.Close()) }()
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "Eight writers insert events into an outbox table, and roll back a tenth of them.")
	fmt.Fprintln(out, "One weir relays the table to an HTTP endpoint, and another stands by.")
	faults := []outboxrig.Fault{
		outboxrig.Kill, outboxrig.Wipe, outboxrig.Crash, outboxrig.Freeze, outboxrig.Deploy, outboxrig.Wipe,
	}
	ledger, writers, err := app.Endure(ctx, outboxrig.Settings{}, faults, func(f outboxrig.Fault) {
		fmt.Fprintf(out, "  after %4d arrivals: %s\n", len(app.Endpoint.Accepted()), f)
	})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "The table is empty. %d events were rolled back.\n%v\n", writers.RolledBack.Load(), ledger)
	if !ledger.Holds() {
		return errors.New("the ledger does not balance")
	}
	fmt.Fprintln(out, "Every committed event has arrived, in order. A duplicate has the id of its first arrival.")
	return nil
}
