package filesource

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// sharedLog is a log in which another producer writes each group at once.
type sharedLog struct {
	*wab.Shard
	written func()
}

func (l sharedLog) AppendNumbered(
	n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte,
) (wab.Receipt, error) {
	defer l.written()
	defer l.LastNumber(n.Writer, 0) // which waits for the sync
	return l.Shard.AppendNumbered(n, from, d, payloads...)
}

func TestLaterLinesDoNotPassThoseOfAFailedWrite(t *testing.T) {
	s := newStory(t, 100, "before\n")
	s.faults.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Err: errors.New("the disk fails"), Sticky: true})
	s.source.streams[0].input.Log = sharedLog{s.log.Shards()[0], s.faults.Clear}
	var text strings.Builder
	for i := range maxRecords + 1 { // two appends
		fmt.Fprintln(&text, i)
	}
	s.append("app.log", text.String())
	s.run(0, false)
	s.want("before\n"+text.String(), 0)
}

func TestAStreamGoesBackToItsFirstFailedAppend(t *testing.T) {
	s := newStory(t, 100, "").source
	st := &stream{position: position{Offset: 30, number: 3}}
	var attempts []attempt
	for i, err := range []error{nil, wab.ErrRetired, wab.ErrRetired} {
		before := position{Offset: 10 * int64(i), number: uint64(i)}
		attempts = append(attempts, attempt{stream: st, before: before, wait: func() error { return err }})
	}
	if err := s.awaitAcks(attempts); err == nil || st.Offset != 10 || st.number != 1 {
		t.Errorf("it is at offset %d after record %d, want 10 and 1: %v", st.Offset, st.number, err)
	}
}

// fullOnce is a log that refuses its first append.
type fullOnce struct {
	sources.Log
	refused bool
}

func (l *fullOnce) AppendNumbered(
	n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte,
) (wab.Receipt, error) {
	if !l.refused {
		l.refused = true
		return wab.Receipt{}, wab.ErrFull
	}
	return l.Log.AppendNumbered(n, from, d, payloads...)
}

func TestLinesThatTheLogRefusesAreReadAgain(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.write("app.log", "line\n")
	s, err := New(r.set, &fullOnce{Log: r.recorder})
	r.must(err)
	defer s.stop()
	if got := r.settle(s); !slices.Equal(got, []string{"line"}) {
		t.Errorf("stored %q", got)
	}
}

func TestPositionsThatCouldNotBeSavedAreSavedLater(t *testing.T) {
	s := newStory(t, 100, "read\n")
	s.full = true
	s.faults.Add(vfstest.Fault{Kinds: vfstest.Mutating, Err: errors.New("the disk fails"), Sticky: true})
	s.append("app.log", "seen\n")
	s.source.scan(s.now)
	s.faults.Clear()
	s.source.scan(s.now)
	s.kill()
	s.remove("app.log")
	s.want("read\n", 0, 5)
}

func TestRemovingTheStateFileReadsEverythingAgain(t *testing.T) {
	s := newStory(t, 100, "line\n")
	s.kill()
	s.must(os.Remove(s.set.State))
	s.want("line\nline\n", 0)
}

func TestATruncationIsRememberedAcrossAKill(t *testing.T) {
	s := newStory(t, 100, beats(100))
	s.truncate()
	s.run(0, true)
	s.kill()
	s.append("app.log", beats(100))
	s.want(beats(200), 0)
}

func TestWhatARemovedFileGainedIsReportedAfterAKill(t *testing.T) {
	s := newStory(t, 100, "read\n")
	s.append("app.log", "seen\n")
	s.remove("app.log")
	s.source.scan(s.now.Add(time.Millisecond))
	s.kill()
	s.want("read\n", 0, 5)
}

func TestACopyOfUnreadTextIsNotSkipped(t *testing.T) {
	s := newStory(t, 100, "read\n")
	s.full = true
	s.append("app.log", "unread\n")
	s.rewrite("app.log", "app.log.1")
	s.run(0, true)
	s.run(time.Minute, true)
	s.truncate()
	s.want("read\nunread\n", 0)
}
