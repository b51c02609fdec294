package filesource

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// openWriter writes text to app.log, and keeps the file open.
func (r *rig) openWriter(text string) *os.File {
	f, err := os.OpenFile(filepath.Join(r.dir, "app.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	r.must(err)
	r.t.Cleanup(func() { f.Close() })
	_, err = f.WriteString(text)
	r.must(err)
	return f
}

func TestAnUnfinishedLineWaitsForItsWriter(t *testing.T) {
	for name, c := range map[string]struct {
		then  func(*rig, *os.File)
		after time.Duration
		want  string
		cuts  int64
	}{
		"the rest comes": {func(_ *rig, f *os.File) { f.WriteString("lf\n") }, 0, `"half"}`, 0},
		"closed":         {func(_ *rig, f *os.File) { f.Close() }, 6 * time.Second, `"ha"}`, 0},
		"rotated":        {func(r *rig, _ *os.File) { r.rotate("app.log", false) }, 6 * time.Second, `"partial":true}`, 1},
		"removed":        {func(_ *rig, f *os.File) { os.Remove(f.Name()) }, 6 * time.Second, `"partial":true}`, 1},
		"timed out":      {func(*rig, *os.File) {}, time.Hour, `"ha","partial":true}`, 1},
	} {
		r := newRig(t, Options{Paths: []string{"app.log"}, Format: FormatJSON})
		f := r.openWriter("whole\nha")
		s, now := r.open(), time.Now()
		poll(s, now)
		now = now.Add(30 * time.Minute)
		poll(s, now)
		if got := r.recorder.order; len(got) != 1 {
			t.Fatalf("%s: stored %q while the writer pauses", name, got)
		}
		c.then(r, f)
		poll(s, now)
		poll(s, now.Add(c.after))
		if got := r.recorder.order; len(got) != 2 || !strings.HasSuffix(got[1], c.want) || s.Stats().CutLines != c.cuts {
			t.Errorf("%s: stored %q, and counted %d", name, got, s.Stats().CutLines)
		}
	}
}

func TestRecordsOfABufferedWriterStayWhole(t *testing.T) {
	const cri = "2026-01-02T03:04:05Z stdout "
	for name, c := range map[string]struct {
		opts   Options
		blocks []string
		want   []string
	}{
		"a stack trace":    {Options{RecordStart: `^\d`}, []string{"1\n at a\n a", "t b\n2 is"}, []string{"1\n at a\n at b"}},
		"a container":      {Options{Container: true}, []string{cri + "P a\n", cri + "F b\n"}, []string{"ab"}},
		"carriage returns": {Options{}, []string{"a\r", "\nb\rc\r"}, []string{"a", "b", "c"}},
		"UTF-16":           {Options{}, []string{"\xff\xfea\x00b", "\x00\n", "\x00"}, []string{"ab"}},
	} {
		c.opts.Paths = []string{"app.log"}
		r := newRig(t, c.opts)
		s, now := r.open(), time.Now()
		for _, block := range c.blocks {
			r.openWriter(block)
			poll(s, now)
			now = now.Add(2 * time.Minute)
			poll(s, now)
		}
		if got := r.recorder.order; !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// For the files of another user, only events show whether they are closed.
func TestEventsShowWhetherAFileWasClosedAfterItsLastWrite(t *testing.T) {
	r := newRig(t, Options{})
	var w writers
	defer w.close()
	w.watch(r.dir)
	want := func(name string, closed bool) {
		t.Helper()
		if got := w.sawClose(filepath.Join(r.dir, name)); got != closed {
			t.Errorf("%s: closed is %v", name, got)
		}
	}
	r.write("app.log", "")
	f := r.openWriter("half")
	want("app.log", false)
	r.must(f.Close())
	want("app.log", true)
	r.rotate("app.log", false)
	want("app.log", false)
	want("app.log.1", true)
}

func TestFinishCutsNoLine(t *testing.T) {
	for closed, want := range map[bool][]string{false: {"panic"}, true: {"panic\n at"}} {
		r := newRig(t, Options{Paths: []string{"app.log"}, RecordStart: `^\S`})
		f := r.openWriter("panic\n at")
		left := int64(len(" at"))
		if closed {
			r.must(f.Close())
			left = 0
		}
		s := r.open()
		s.Finish()
		r.must(s.Run(t.Context()))
		if got := r.recorder.order; !slices.Equal(got, want) || s.Stats().UnreadBytes != left {
			t.Errorf("closed is %v: stored %q; %+v", closed, got, s.Stats())
		}
	}
}
