package filesource

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// steppedSource is a source in virtual time, whose log can refuse records.
type steppedSource struct {
	*rig
	sources.Log
	source   *Source
	now      time.Time
	refusal  error
	lowSpace bool
	room     int // how many records fit at once, or 0 for any number
}

func newSteppedSource(t *testing.T, o Options) *steppedSource {
	o.Paths = []string{"app.log"}
	s := &steppedSource{rig: newRig(t, o), now: time.Now()}
	s.Log = s.recorder
	s.set.LowSpace = func() bool { return s.lowSpace }
	var err error
	s.source, err = New(s.set, s)
	s.must(err)
	t.Cleanup(s.source.stop)
	return s
}

func (s *steppedSource) AppendNumbered(
	n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte,
) (wab.Receipt, error) {
	if s.refusal != nil {
		return wab.Receipt{}, s.refusal
	}
	if s.room > 0 && len(payloads) > s.room {
		return wab.Receipt{}, wab.ErrFull
	}
	return s.recorder.AppendNumbered(n, from, d, payloads...)
}

func (s *steppedSource) run(seconds int) Stats {
	for range seconds {
		s.now = s.now.Add(time.Second)
		_, _ = s.source.round(s.t.Context(), s.now) // it returns the refusal
	}
	return s.source.Stats()
}

func TestADeletedFileIsReleasedOnlyIfItKeepsTheDiskFull(t *testing.T) {
	for name, c := range map[string]struct {
		refusal         error
		lowSpace, moved bool
		held, lost      int64
	}{
		"the log is at its limit":    {refusal: wab.ErrFull, held: 4},
		"the disk is full":           {refusal: wab.ErrNoSpace, lost: 4},
		"both":                       {refusal: wab.ErrFull, lowSpace: true, lost: 4},
		"closing would free nothing": {refusal: wab.ErrNoSpace, moved: true, held: 4},
		"the lines can be stored":    {lowSpace: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSteppedSource(t, Options{})
			s.write("app.log", "one\n")
			s.run(1)
			s.refusal = c.refusal
			s.lowSpace = c.lowSpace
			s.write("app.log", "two\n")
			path := filepath.Join(s.dir, "app.log")
			if c.moved {
				s.must(os.Link(path, filepath.Join(t.TempDir(), "archive")))
			}
			s.must(os.Remove(path))
			got := s.run(5)
			if got.DeletedBytes != c.held || got.WaitingBytes != c.held || got.LostBytes != c.lost {
				t.Errorf("got %+v, want %d bytes held and %d lost", got, c.held, c.lost)
			}
			if c.lost > 0 && s.source.opened > 0 {
				t.Error("the file is still open")
			}
			s.refusal = nil
			if got := s.run(2); got.UnreadBytes > 0 || (len(s.recorder.order) == 2) != (c.lost == 0) {
				t.Errorf("stored %q, with %+v", s.recorder.order, got)
			}
		})
	}
}

func TestOnlyCompleteLinesCountAsWaiting(t *testing.T) {
	for name, c := range map[string]struct {
		text, recordStart string
		refusal           error
		waiting           int64
		unfinished        int
	}{
		"stored":                   {text: "one\n"},
		"refused":                  {text: "one\n", refusal: wab.ErrFull, waiting: 4},
		"unfinished":               {text: "one\ntw", unfinished: 1},
		"refused and unfinished":   {text: "one\ntw", refusal: wab.ErrFull, waiting: 4, unfinished: 1},
		"a record that may go on":  {text: "one\n two\n", recordStart: `^\S`, waiting: 9},
		"space that is not filled": {text: "one\n" + padding + padding},
	} {
		s := newSteppedSource(t, Options{RecordStart: c.recordStart})
		s.refusal = c.refusal
		s.write("app.log", c.text)
		if s.run(0).Scanned {
			t.Error("the figures are complete before the first scan")
		}
		if got := s.run(1); !got.Scanned || got.WaitingBytes != c.waiting || got.UnfinishedLines != c.unfinished {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

func TestAFilePassesThroughALogThatIsSmallerThanARead(t *testing.T) {
	s := newSteppedSource(t, Options{})
	s.room = 100
	s.write("app.log", strings.Repeat("line\n", 5000))
	if got := s.run(40); got.UnreadBytes > 0 || len(s.recorder.order) != 5000 {
		t.Errorf("stored %d lines, with %+v", len(s.recorder.order), got)
	}
}

func TestTheFiguresAreIncompleteUntilALossIsReported(t *testing.T) {
	s := newSteppedSource(t, Options{})
	s.write("app.log", "one\n")
	s.run(1)
	s.refusal = wab.ErrFull
	s.write("app.log", "two\n")
	s.run(1)
	s.source.stop()
	s.must(os.Remove(filepath.Join(s.dir, "app.log")))
	var err error
	s.source, err = New(s.set, s)
	s.must(err)
	defer s.source.stop()
	if got := s.run(1); got.Scanned || got.Losses > 0 {
		t.Errorf("while the file may still turn up: %+v", got)
	}
	if got := s.run(10); !got.Scanned || got.Losses != 1 {
		t.Errorf("afterwards: %+v", got)
	}
}
