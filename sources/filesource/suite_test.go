package filesource

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/sourcetest"
	"github.com/weir-agent/weir/sources"
)

// writer adds lines to a file and waits until they are stored.
type writer struct {
	*Source
	path string

	mu      sync.Mutex
	size    int64 // file size
	stored  int64
	failed  error         // error from the last attempt
	updated chan struct{} // closed and replaced when something has changed
	ended   bool
}

func (w *writer) update(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	close(w.updated)
	w.updated = make(chan struct{})
}

func (w *writer) Close() error {
	w.update(func() { w.ended = true })
	return w.Source.Close()
}

func (w *writer) send(text string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	out, err := os.OpenFile(w.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	n, err := out.WriteString(text + "\n")
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	w.size += int64(n)
	w.failed = nil
	for end := w.size; w.stored < end && w.failed == nil && !w.ended; {
		updated := w.updated
		w.mu.Unlock()
		<-updated
		w.mu.Lock()
	}
	if w.ended {
		return errors.New("the source was closed")
	}
	return w.failed
}

func TestSuite(t *testing.T) {
	sourcetest.Run(t, func(t *testing.T, log sources.Log) sourcetest.Fixture {
		dir := t.TempDir()
		w := &writer{path: filepath.Join(dir, "app.log"), updated: make(chan struct{})}
		var err error
		w.Source, err = New(Options{
			Paths: []string{filepath.Join(dir, "*.log")}, State: filepath.Join(dir,
				"state"), interval: time.Millisecond,
			Observer: Observer{
				Stored: func(_ string, offset int64) { w.update(func() { w.stored = offset }) },
				Failed: func(err error) { w.update(func() { w.failed = err }) },
			},
		}, log)
		if err != nil {
			t.Fatal(err)
		}
		return sourcetest.Fixture{Source: w, Send: w.send}
	})
}
