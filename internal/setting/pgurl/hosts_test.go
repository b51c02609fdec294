//go:build !nopostgres

package pgurl

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestALookupThatHangsEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _ string) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		if _, err := limitLookup(hang, time.Minute)(t.Context(), "db"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
	})
}
