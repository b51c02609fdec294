package handoff

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"
)

// trouble remembers which parts of the hand-off fail at present. It is safe for concurrent use.
type trouble struct {
	log *slog.Logger

	mu      sync.Mutex
	failing map[any]failure // by part
	since   time.Time       // since when at least one part has been failing
}

type failure struct {
	err error
	at  time.Time
}

// note takes the result of a part's latest step. A step that a stop has interrupted says nothing.
func (t *trouble) note(part any, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	wasFailing := len(t.failing) > 0
	if err == nil {
		delete(t.failing, part)
	} else {
		t.failing[part] = failure{err: err, at: time.Now()}
	}
	isFailing := len(t.failing) > 0
	switch {
	case isFailing && !wasFailing:
		t.since = time.Now()
		t.log.Warn("the hand-off fails; records that wait may have no copy in the bucket", "error", err)
	case wasFailing && !isFailing:
		t.log.Info("the hand-off works again")
	}
}

// current returns the latest error of the parts that fail, or nil.
func (t *trouble) current() (since time.Time, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var latest failure
	for _, f := range t.failing {
		if !f.at.Before(latest.at) {
			latest = f
		}
	}
	return t.since, latest.err
}
