//go:build !nopostgres

package pgurl

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// seekWritable makes a connection with several hosts skip the read-only ones, unless the user has chosen otherwise.
// pgx would take the first host that answers, which after a failover may be a standby.
func seekWritable(config *pgconn.Config, address string) {
	u, err := Parse(address)
	isInURL := err == nil && u.Query().Has("target_session_attrs")
	isChosen := isInURL || config.ValidateConnect != nil || os.Getenv("PGTARGETSESSIONATTRS") != ""
	// A fallback can also be the same host without TLS.
	isOther := func(f *pgconn.FallbackConfig) bool { return f.Host != config.Host || f.Port != config.Port }
	if !isChosen && slices.ContainsFunc(config.Fallbacks, isOther) {
		config.ValidateConnect = refuseReadOnly
	}
}

// refuseReadOnly accepts a server that rejects the question, as one that only speaks PostgreSQL's protocol may.
func refuseReadOnly(ctx context.Context, conn *pgconn.PgConn) error {
	err := pgconn.ValidateConnectTargetSessionAttrsReadWrite(ctx, conn)
	if _, isRejected := errors.AsType[*pgconn.PgError](err); isRejected && !conn.IsClosed() {
		return nil
	}
	return err
}

// limitLookup gives the lookup of each host a timeout. pgx resolves all names before its own timeout begins.
func limitLookup(lookup pgconn.LookupFunc, timeout time.Duration) pgconn.LookupFunc {
	return func(ctx context.Context, host string) ([]string, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return lookup(ctx, host)
	}
}
