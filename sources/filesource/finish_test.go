package filesource

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFinishStoresWhatTheFilesHave(t *testing.T) {
	many := strings.Repeat("line\n", 10*maxRecords)
	for name, c := range map[string]struct {
		opts          Options
		rotated, text string
		want          []string
	}{
		"many lines":    {Options{}, "", many, strings.Fields(many)},
		"a stack trace": {Options{RecordStart: `^\S`}, "", "panic\n at a\n", []string{"panic\n at a"}},
		"a container's trace across a rotation": {
			Options{RecordStart: `^\S`, Container: true},
			criLine("stderr", "F", "panic"), criLine("stderr", "F", " at a"),
			[]string{"panic\n at a"},
		},
		"a container's trace before a rotation": {
			Options{RecordStart: `^\S`, Container: true}, criLine("stderr", "F", "panic"), "", []string{"panic"},
		},
	} {
		c.opts.Paths = []string{"app.log"}
		c.opts.flushAfter, c.opts.linePause = time.Hour, time.Hour
		r := newRig(t, c.opts)
		r.write("app.log", "")
		s := r.open()
		poll(s, time.Now())
		if c.rotated != "" {
			r.write("app.log", c.rotated)
			r.rotate("app.log", false)
		}
		r.write("app.log", c.text)
		s.Finish()
		r.must(s.Run(t.Context()))
		if got := r.recorder.order; !slices.Equal(got, c.want) || s.Stats().UnreadBytes > 0 {
			t.Errorf("%s: stored %d records, %.3q; %+v", name, len(got), got[:min(len(got), 3)], s.Stats())
		}
	}
}

func TestFinishDoesNotChaseAWriter(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	block := strings.Repeat("line\n", (readsPerRound+1)*maxRecords)
	r.write("app.log", block+"last\n")
	writes := 0
	r.set.Observer.Stored = func(string, int64) {
		if writes++; writes < 20 {
			r.write("app.log", block)
		}
	}
	s := r.open()
	s.Finish()
	r.must(s.Run(t.Context()))
	if r.recorder.times["last"] != 1 || s.Stats().UnreadBytes == 0 {
		t.Errorf("stored %d records; %+v", len(r.recorder.order), s.Stats())
	}
}

// No later start could read this text, so Finish stores it although its line is unfinished.
func TestFinishStoresTheLastCopyOfAText(t *testing.T) {
	for name, c := range map[string]struct {
		container, rotates bool
		text               string
	}{
		"a line":                   {false, false, "last words"},
		"a container's line":       {true, false, criLine("stderr", "P", "last words")},
		"a part before a rotation": {true, true, criLine("stderr", "P", "last words")},
	} {
		opts := Options{Paths: []string{"app.log"}, Container: c.container}
		opts.flushAfter, opts.linePause = time.Hour, time.Hour
		r := newRig(t, opts)
		r.write("app.log", c.text)
		writer, err := os.OpenFile(filepath.Join(r.dir, "app.log"), os.O_WRONLY, 0)
		r.must(err)
		defer writer.Close()
		s := r.open()
		poll(s, time.Now())
		deleted := "app.log"
		if c.rotates {
			r.rotate("app.log", false)
			r.write("app.log", criLine("stdout", "F", "other"))
			next, err := os.OpenFile(filepath.Join(r.dir, "app.log"), os.O_WRONLY, 0)
			r.must(err)
			defer next.Close()
			poll(s, time.Now())
			deleted = "app.log.1"
		}
		r.must(os.Remove(filepath.Join(r.dir, deleted)))
		s.Finish()
		r.must(s.Run(t.Context()))
		if r.recorder.times["last words"] != 1 {
			t.Errorf("%s: stored %q", name, r.recorder.order)
		}
	}
}
