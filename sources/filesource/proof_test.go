package filesource

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// story is a history that a test tells step by step. weir follows app.log with the log of a daemon.
type story struct{ *inProcess }

// newStory starts weir on a file with that text. The files stay open only if maxOpen is positive.
func newStory(t *testing.T, maxOpen int, text string) story {
	w := newWorld(t, 0)
	p, ok := w.weir.(*inProcess)
	if !ok {
		t.Skip("it needs virtual time")
	}
	w.scripted = true
	w.dated = false
	w.set.Paths, w.set.maxOpen = []string{w.at("app.log")}, maxOpen
	w.append("app.log", text)
	w.catchUp()
	t.Cleanup(func() { w.stop(stopped) })
	return story{p}
}

func (s story) kill()                  { s.world.stop(killed) }
func (s story) remove(name string)     { s.must(os.Remove(s.at(name))) }
func (s story) rename(from, to string) { s.must(os.Rename(s.at(from), s.at(to))) }

// want lets weir catch up. It must have stored the lines of text, and reported so many doubts and these losses.
func (s story) want(text string, doubts int, lostBytes ...int64) {
	s.t.Helper()
	s.catchUp()
	want := map[string]int{}
	for line := range strings.Lines(text) {
		want[strings.TrimSuffix(line, "\n")]++
	}
	if got := s.finish(); !maps.Equal(got, want) {
		s.fail("stored %.300s, want %.300s", fmt.Sprint(got), fmt.Sprint(want))
	}
	var lost []int64
	for _, loss := range s.losses {
		lost = append(lost, loss.Bytes)
	}
	if s.rereads != doubts || fmt.Sprint(lost) != fmt.Sprint(lostBytes) {
		s.fail("%d doubts and the losses %v, want %d and %v", s.rereads, lost, doubts, lostBytes)
	}
}

// beats returns n equal lines. A hundred are more than a fingerprint covers.
func beats(n int) string { return strings.Repeat("the service is still alive\n", n) }

// eachWay runs a test with files that stay open, with closed ones, and with a weir that is killed first.
func eachWay(t *testing.T, text string, test func(s story)) {
	t.Run("open", func(t *testing.T) { test(newStory(t, 100, text)) })
	t.Run("closed", func(t *testing.T) { test(newStory(t, -1, text)) })
	t.Run("killed", func(t *testing.T) {
		s := newStory(t, 100, text)
		s.kill()
		test(s)
	})
}

// ifStopped returns the report for a followed file that goes away, if weir could not see its end.
func (s story) ifStopped() []int64 {
	if s.running {
		return nil
	}
	return []int64{0}
}

func TestAFileThatDiffersOnlyInItsMiddleIsRead(t *testing.T) {
	first := beats(100) + "total 1\n" + beats(100)
	for name, second := range map[string]string{
		"same length": beats(100) + "total 2\n" + beats(100), "longer": beats(100) + "total 2\n" + beats(101),
	} {
		for _, inPlace := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", in place ", inPlace), func(t *testing.T) {
				eachWay(t, first, func(s story) {
					if inPlace {
						s.truncate()
					} else {
						s.remove("app.log")
					}
					s.append("app.log", second)
					s.world.run(0, false) // a read comes before the scan
					s.want(first+second, 0, s.ifStopped()...)
				})
			})
		}
	}
}

func TestAFullyReadFileThatGoesAwayIsNoLoss(t *testing.T) {
	for name, destroy := range map[string]func(story){
		"removed":   func(s story) { s.remove("app.log") },
		"truncated": func(s story) { s.truncate() },
		"moved":     func(s story) { s.rename("app.log", "../away") },
	} {
		t.Run(name, func(t *testing.T) {
			eachWay(t, beats(3), func(s story) {
				destroy(s)
				s.want(beats(3), 0, s.ifStopped()...)
			})
		})
	}
}

func TestAWriteThatOnlyAnEventShowedIsALoss(t *testing.T) {
	s := newStory(t, -1, "read\n")
	s.append("app.log", "unread\n")
	s.source.noteWrite(s.source.streams[0])
	s.remove("app.log")
	s.want("read\n", 0, 0)
}

func TestEqualRotationsBeyondTheRetentionAreAllRead(t *testing.T) {
	if !hasBirthTimes(t, t.TempDir()) {
		t.Skip("without birth times, the new app.log may pass for the old one")
	}
	eachWay(t, beats(100), func(s story) {
		s.remove("app.log")
		for _, name := range []string{"app.log.2", "app.log.1", "app.log"} {
			s.append(name, beats(100))
		}
		s.catchUp()
		if got := s.finish()["the service is still alive"]; got != 400 || s.rereads == 0 {
			s.fail("%d of 400 lines, %d doubts", got, s.rereads)
		}
	})
}

func TestTheSameTextAfterATruncationThatWasSeenIsNew(t *testing.T) {
	s := newStory(t, 100, beats(100))
	s.truncate()
	s.run(0, false)
	s.append("app.log", beats(100))
	s.want(beats(200), 0)
}

func TestACopyIsSkippedOnlyOnProof(t *testing.T) {
	t.Run("a backup of a quiet file", func(t *testing.T) {
		eachWay(t, beats(100), func(s story) {
			s.rewrite("app.log", "app.log.1")
			s.catchUp()
			s.append("app.log", "more\n")
			s.want(beats(100)+"more\n", 0)
		})
	})
	t.Run("one that differs in its middle", func(t *testing.T) {
		s := newStory(t, 100, beats(100)+"1\n"+beats(100))
		s.append("app.log.1", beats(100)+"2\n"+beats(100))
		s.want(beats(400)+"1\n2\n", 0)
	})
	t.Run("copytruncate, and the same text again", func(t *testing.T) {
		eachWay(t, beats(100), func(s story) {
			s.rewrite("app.log", "app.log.1")
			s.truncate()
			s.append("app.log", beats(100))
			s.want(beats(200), 1)
		})
	})
	t.Run("an excluded backup", func(t *testing.T) {
		s := newStory(t, 100, beats(100))
		s.kill()
		s.set.Exclude = []string{"*.1"}
		s.rewrite("app.log", "app.log.1")
		s.append("app.log", "more\n")
		s.want(beats(100)+"more\n", 0)
	})
}

func TestACopyOverTheLastOneRepeatsNothing(t *testing.T) {
	s := newStory(t, 100, "day 0\n")
	for day := range 2 {
		s.must(os.WriteFile(s.at("app.log.1"), fmt.Appendln(nil, "day", day), 0o600))
		s.touch("app.log.1")
		s.run(0, true)
		s.truncate()
		s.append("app.log", fmt.Sprintln("day", day+1))
		s.catchUp()
	}
	s.want("day 0\nday 1\nday 2\n", 0)
}

func TestAFileThatLogrotateMovesOutOfItsWayIsRead(t *testing.T) {
	eachWay(t, "old\n", func(s story) {
		s.rename("app.log", "app.log.1")
		s.append("app.log-2026010203.backup", "between\n")
		s.append("app.log", "new\n")
		s.want("old\nbetween\nnew\n", 0)
	})
}

func TestATruncationInTheMiddleOfAScanIsNoLoss(t *testing.T) {
	for _, next := range []string{"", "new\n"} {
		s := newStory(t, 100, "old\n")
		s.rewrite("app.log", "app.log.1")
		l := s.source.list(s.now)
		s.truncate()
		s.append("app.log", next)
		s.source.apply(l, decide(s.source.observe(l)))
		s.source.endScan(l)
		s.want("old\n"+next, 0)
	}
}

// The writer goes on between the copy and the truncation, and weir reads that.
func TestAShorterCopy(t *testing.T) {
	for doubts, want := range []string{beats(100), beats(200)} {
		s := newStory(t, 100, beats(100))
		s.rewrite("app.log", "app.log.1")
		s.append("app.log", "late\n")
		s.run(0, false)
		s.truncate()
		if doubts > 0 {
			s.touch("app.log.1") // now it may be a later file
		}
		s.want(want+"late\n", doubts)
	}
}

func TestLinesThatTheCopyLacksAreReported(t *testing.T) {
	s := newStory(t, 100, beats(100))
	s.full = true
	s.append("app.log", "copied\n")
	s.rewrite("app.log", "app.log.1")
	s.append("app.log", "late\n")
	s.run(0, true)
	s.truncate()
	s.want(beats(100)+"copied\n", 0, 5)
}

func TestAWriterThatOutlivesTheCompressionRepeatsNothing(t *testing.T) {
	s := newStory(t, 100, beats(100))
	s.rename("app.log", "app.log.1")
	s.rewrite("app.log.1", "app.log.1.gz")
	s.append("app.log.1", "late\n")
	s.remove("app.log.1")
	s.want(beats(100)+"late\n", 0)
}

func TestACopyUnderAnyNameIsReadToItsEnd(t *testing.T) {
	eachWay(t, beats(100), func(s story) {
		s.append("app.log", "unread\n")
		s.rewrite("app.log", "app.log.old")
		s.truncate()
		s.want(beats(100)+"unread\n", 0)
	})
}

func TestAFileThatLosesOnlyUnreadTextIsNotReadAgain(t *testing.T) {
	s := newStory(t, 100, beats(100))
	s.append("app.log", "torn")
	s.run(0, true)
	s.must(os.Truncate(s.at("app.log"), int64(len(beats(100)))))
	s.append("app.log", "whole\n")
	s.run(0, false)
	s.want(beats(100)+"whole\n", 0, 4)
}

func TestLinesAreReadAgainAfterAFailedSync(t *testing.T) {
	s := newStory(t, 100, "before\n")
	s.faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: errors.New("the disk fails"), Drop: true, Sticky: true})
	text := strings.Repeat("x\n", 2*maxRecords+1) // three appends
	s.append("app.log", text)
	s.run(0, false)
	if got := s.source.Stats().UnreadBytes; got != int64(len(text)) {
		t.Errorf("%d bytes are unread after the failure, want all %d", got, len(text))
	}
	s.faults.Clear()
	s.append("app.log", "after\n")
	// The fault may also have hit the log's next segment, which it prepares again in the background.
	launchtest.Until(t, "the log takes the lines", func() bool {
		s.run(time.Second, true)
		return s.source.Stats().UnreadBytes == 0
	})
	// The lines of the failed sync may have reached the disk too.
	if got := s.finish(); got["before"] != 1 || got["x"] < 2*maxRecords+1 || got["after"] != 1 || len(s.losses) > 0 {
		s.fail("stored %v", got)
	}
}

// Version 1.1.0 stored neither a digest nor a birth time.
func TestPositionsWithoutADigestAreTakenOver(t *testing.T) {
	for _, rotated := range []string{"app.log", "app.log.1", "app.log.1.gz"} {
		s := newStory(t, 100, beats(100))
		shard := s.log.Shards()[0]
		for _, p := range shard.Progress("source.file " + filepath.Base(s.set.State)) {
			var fields map[int]any
			s.must(cbor.Unmarshal([]byte(p.Value), &fields))
			maps.DeleteFunc(fields, func(key int, _ any) bool { return key > 20 })
			value, err := cbor.Marshal(fields)
			s.must(err)
			p.Value = string(value)
			s.must(shard.SetProgress(p))
		}
		s.kill()
		s.append("app.log", "unread\n")
		s.rename("app.log", plainName(rotated))
		if rotated != plainName(rotated) {
			s.pack(&generation{name: plainName(rotated)})
		}
		s.append("app.log", "new\n")
		s.want(beats(100)+"unread\nnew\n", 0)
	}
}

func TestRechecksOfGrowingFilesAreLimited(t *testing.T) {
	var b recheckBudget
	p, now := position{Size: recheckBytes, Digest: digest{Len: recheckBytes}}, time.Now()
	got := fmt.Sprint(b.allows(&p, p.Size+1, now), b.allows(&p, p.Size+1, now.Add(time.Second)),
		b.allows(&p, p.Size, now.Add(time.Second)), b.allows(&p, p.Size+1, now.Add(time.Minute)))
	if got != "true false true true" {
		t.Error(got)
	}
}
