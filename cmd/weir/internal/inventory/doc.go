// Package inventory says what a data directory holds: which keys its files need, and which sinks its
// records are waiting for. It takes no lock and changes nothing, so the daemon may be running.
//
// # Where to look
//
//   - plan.go: what a start, a reload and config check will do.
//   - routes.go: the stored numbers of the routes.
//   - sinkchange.go: what a change of sinks will do.
//   - hold.go: when the default sink is held.
//   - retention.go: the disk space for retained segments.
package inventory
