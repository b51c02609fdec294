//go:build !cluster

package brokerd

import (
	"context"
	"errors"
	"io"
	"log/slog"
)

// clusterSupport reports whether this binary was built with -tags cluster.
const clusterSupport = false

func runNode(context.Context, Config, io.Writer, *slog.Logger) error {
	return errors.New("this binary has no cluster support")
}
