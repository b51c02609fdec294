package filesource

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMultilineRecords(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}, RecordStart: `^\d`, flushAfter: time.Hour})
	r.write("app.log", "no start\n1 one\n  at a\n\n  at b\n2 two\n3 three\n  at c\n")
	r.start()
	want := []string{"no start", "1 one\n  at a\n\n  at b", "2 two"}
	r.recorder.await(t, want...)
	r.stop()
	if !slices.Equal(r.recorder.order, want) {
		t.Errorf("stored %q, want %q: the last record may continue", r.recorder.order, want)
	}
	r.set.flushAfter = time.Millisecond
	r.start()
	r.recorder.await(t, "3 three\n  at c") // flushed after flushAfter
}

func TestJSONFormatIncludesPath(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}, Format: FormatJSON})
	r.start()
	r.write("app.log", "say \"hello\"\r\n\nagain\n")
	path := filepath.Join(r.dir, "app.log")
	r.recorder.await(t, `{"file":"`+path+`","line":"say \"hello\""}`, `{"file":"`+path+`","line":"again"}`)
	r.rotate("app.log", false)
	r.write("app.log.1", "late\n")
	r.recorder.await(t, `{"file":"`+path+`","line":"late"}`)
}

// No byte of a long line is lost, and the next line is a separate record.
func TestLongLinesAreSplit(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	long := strings.Repeat("x", 3*maxRecordBytes+10)
	r.write("app.log", long+"\nshort\n")
	r.start()
	r.recorder.await(t, "short")
	r.stop()
	if n := len(r.recorder.order); n != 5 || strings.Join(r.recorder.order[:n-1], "") != long {
		t.Errorf("%d records", n)
	}
}

func TestLeadingNULsAreStripped(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.write("app.log", strings.Repeat("\x00", 100)+"after\n")
	r.start()
	r.recorder.await(t, "after")
}

// Reading them would import the machine's entire log history.
func TestFirstStartSkipsRotatedFiles(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.write("app.log.1", "old\n")
	past := time.Now().Add(-time.Hour)
	r.must(os.Chtimes(filepath.Join(r.dir, "app.log.1"), past, past))
	r.write("app.log", "new\n")
	r.start()
	r.recorder.await(t, "new")
	r.stop()
	if len(r.recorder.order) != 1 {
		t.Errorf("stored %q", r.recorder.order)
	}
}

// Closed files are reopened when they grow, even under a new name.
func TestFilesAreClosedWhenThereAreMany(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"*.log"}, maxOpen: -1})
	r.write("a.log", "1\n")
	r.start()
	r.recorder.await(t, "1")
	r.write("a.log", "2\n")
	r.recorder.await(t, "2")
	r.rotate("a.log", false)
	r.write("a.log.1", "3\n")
	r.write("a.log", "4\n")
	r.recorder.await(t, "3", "4")
	r.stop()
	if len(r.recorder.order) != 4 {
		t.Errorf("stored %q", r.recorder.order)
	}
}

// The file grows and is renamed between two scans.
func TestAFileIsReadToItsEndUnderAnyName(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"*.log"}, closeAfter: 50 * time.Millisecond})
	r.write("a.log", "1\n")
	r.write("b.log", "1b\n")
	r.start()
	r.recorder.await(t, "1", "1b")
	for i, name := range []string{"archive", "../gone"} {
		old := []string{"a.log", "b.log"}[i]
		r.write(old, name+"\n")
		r.must(os.Rename(filepath.Join(r.dir, old), filepath.Join(r.dir, name)))
		r.recorder.await(t, name)
	}
}

func TestRemovedFilesAreReported(t *testing.T) {
	gone := make(chan string, 10)
	r := newRig(t, Options{Paths: []string{"*.log"}, Observer: Observer{
		Gone: func(path string, _ int64) { gone <- filepath.Base(path) },
	}})
	r.set.closeAfter, r.set.maxOpen = time.Nanosecond, -1
	r.write("a.log", "1\n")
	r.write("b.log", "read to its end\n")
	r.start()
	r.recorder.await(t, "1", "read to its end")
	r.must(os.Remove(filepath.Join(r.dir, "b.log")))
	r.write("c.log", "later\n")
	r.recorder.await(t, "later")
	r.stop()
	r.write("a.log", "never read\n")
	r.must(os.Remove(filepath.Join(r.dir, "a.log")))
	r.start()
	for name := ""; name != "a.log"; name = <-gone { // the stop may have come before b.log was given up
		if name == "c.log" {
			t.Errorf("%s is reported", name)
		}
	}
}

func TestInvalidStateIsRefused(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"*.log"}})
	for _, text := range []string{
		"", "{", `{"files":[{"offset":-1}]}`, `{"files":[{"offset":5,"known_at":9}]}`, `{"files":[{"offset":5}]}`,
	} {
		r.must(os.WriteFile(r.set.State, []byte(text), 0o600))
		if _, err := New(r.set, r.recorder); err == nil || !strings.Contains(err.Error(), r.set.State) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestOptionsAreChecked(t *testing.T) {
	for want, o := range map[string]Options{
		"paths: is required":     {},
		"paths: \"a.log\" ":      {Paths: []string{"a.log"}},
		"paths: \"/a[\" ":        {Paths: []string{"/a["}},
		"format: \"csv\" ":       {Paths: []string{"/a"}, Format: "csv"},
		"record_start: error pa": {Paths: []string{"/a"}, RecordStart: "("},
	} {
		if err := o.Check(); err == nil || !strings.Contains(err.Error(), "source.file."+want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
}

// open returns a source for the test to drive with poll.
func (r *rig) open() *Source {
	s, err := New(r.set, r.recorder)
	r.must(err)
	r.t.Cleanup(s.stop)
	return s
}

// poll scans, and stores everything that is ready at the given time.
func poll(s *Source, now time.Time) {
	s.lastScan = time.Time{}
	for busy := true; busy; {
		busy, _ = s.round(context.Background(), now)
	}
}

// A file that is closed because of maxOpen may end with data that is only stored after a timeout.
func TestTailOfClosedFileIsStored(t *testing.T) {
	for _, tc := range []struct{ name, file, start, text string }{
		{"multi-line record", "app.log", `^\d`, "1\n2\n"},
		{"unterminated line", "app.log.1", "", "1\n2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t, Options{Paths: []string{"app.log"}, RecordStart: tc.start, maxOpen: -1})
			s := r.open()
			poll(s, time.Now())
			r.write(tc.file, tc.text)
			now := time.Now()
			poll(s, now)
			poll(s, now.Add(time.Minute))
			if got, want := r.recorder.order, []string{"1", "2"}; !slices.Equal(got, want) {
				t.Errorf("stored %q, want %q", got, want)
			}
		})
	}
}

// If the source falls behind, a file becomes idle long before it is fully read. The end of one read
// must not be mistaken for the end of the file.
func TestBacklogOfIdleFileIsNotCutMidRecord(t *testing.T) {
	long := strings.Repeat("x", 1000)
	for _, tc := range []struct {
		name, file, start, record string
		count                     int
	}{
		{"line across reads", "app.log.1", "", long, 3000},
		{"multi-line record across reads", "app.log", `^\d`, "1\n" + long, 3000},
		{"multi-line record at maxRecords", "app.log", `^\d`, "1\nx", 3 * maxRecords},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRig(t, Options{Paths: []string{"app.log"}, RecordStart: tc.start})
			s := r.open()
			poll(s, time.Now())
			r.write(tc.file, strings.Repeat(tc.record+"\n", tc.count))
			now := time.Now()
			s.scan(now)
			s.streams[0].end, s.streams[0].grew = maxRecordBytes, now // as after a read that could not be stored
			poll(s, now.Add(time.Minute))
			poll(s, now.Add(2*time.Minute))
			if got := r.recorder.times[tc.record]; got != tc.count {
				t.Errorf("%d records were stored intact, want %d", got, tc.count)
			}
		})
	}
}
