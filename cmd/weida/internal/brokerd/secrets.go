package brokerd

import (
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/weir-agent/weir/internal/setting/secret"
)

// followed is a secret or certificate whose files may be replaced. While they are unreadable or do not
// match, as in the middle of a renewal, the last good value stays in use.
type followed[T any] struct {
	files   *secret.Live[T]
	what    string
	log     *slog.Logger
	failing atomic.Bool // so that a failure is logged once
}

// follow loads a value for the first time. what names its files in messages.
func follow[T any](log *slog.Logger, what string, load func() (T, error), paths ...string) (*followed[T], error) {
	files := secret.Follow(load, paths...)
	if _, err := files.Get(); err != nil {
		return nil, fmt.Errorf("%s: %w", what, err)
	}
	return &followed[T]{files: files, what: what, log: log}, nil
}

// Current returns the last good value. It does not fail.
func (f *followed[T]) Current() (T, error) {
	value, err := f.files.Get()
	failedBefore := f.failing.Swap(err != nil)
	if err != nil && !failedBefore {
		f.log.Warn("cannot read "+f.what+" again; keeping what was loaded", "error", err)
	}
	return value, nil
}
