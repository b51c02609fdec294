package filesource

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// criLine returns a line as containerd and CRI-O write it. tag is P for a part, and F for the end of a line.
func criLine(output, tag, text string) string {
	return fmt.Sprintf("2026-01-02T03:04:05.000000000Z %s %s %s\n", output, tag, text)
}

// dockerLine is criLine for Docker's json-file driver, which escapes HTML as package json does.
func dockerLine(output, tag, text string) string {
	if tag == "F" {
		text += "\n"
	}
	line, _ := json.Marshal(map[string]string{"log": text, "stream": output, "time": "2026-01-02T03:04:05Z"})
	return string(line) + "\n"
}

// inParts returns the lines in which a runtime writes text.
func inParts(line func(output, tag, text string) string, output, text string, size int) (all []string) {
	for ; len(text) > size; text = text[size:] {
		all = append(all, line(output, "P", text[:size]))
	}
	return append(all, line(output, "F", text))
}

// Each log gives the same records however it is rotated, whether weir follows it or finds it afterwards, and
// wherever weir is restarted.
func TestContainerMessagesArriveAsPrinted(t *testing.T) {
	for name, c := range map[string]struct {
		start string
		log   []string
		want  []string
	}{
		"parts": {"", []string{
			criLine("stdout", "F", "first"), criLine("stdout", "P", "a"), criLine("stderr", "P", "1%\r"),
			criLine("stdout", "P", "b"), criLine("stdout", "F", "c"), criLine("stderr", "F", "2%"),
		}, []string{"first", "abc", "1%\r2%"}},
		"a stack trace": {`^\S`, []string{
			dockerLine("stderr", "F", "panic"), dockerLine("stderr", "F", " at a"), dockerLine("stdout", "F", "paid"),
			dockerLine("stderr", "P", " at"), dockerLine("stdout", "F", "sent"), dockerLine("stderr", "F", " b"),
		}, []string{"paid", "panic\n at a\n at b", "sent"}},
	} {
		for _, weir := range []string{"follows", "restarts", "is stopped"} {
			for linesPerFile := 1; linesPerFile <= len(c.log); linesPerFile++ {
				r := newRig(t, Options{Paths: []string{"0.log"}, Container: true, RecordStart: c.start})
				r.write("0.log", "")
				s := r.open()
				poll(s, time.Now())
				for i, line := range c.log {
					if i > 0 && i%linesPerFile == 0 {
						path := filepath.Join(r.dir, "0.log")
						r.must(os.Rename(path, fmt.Sprintf("%s.20260101-00000%d", path, i)))
					}
					r.write("0.log", line)
					if weir == "restarts" {
						s.stop()
						s = r.open()
					}
					if weir != "is stopped" {
						poll(s, time.Now())
					}
				}
				if got := r.settle(s); !slices.Equal(got, c.want) || s.Stats().CutLines+s.Stats().UnreadBytes > 0 {
					t.Errorf("%s, weir %s, %d lines a file: got %q, %+v", name, weir, linesPerFile, got, s.Stats())
				}
			}
		}
	}
}

func TestAProgressBarHoldsNothingBack(t *testing.T) {
	for _, start := range []string{"", `^\w`} {
		r := newRig(t, Options{Paths: []string{"0.log"}, Container: true, RecordStart: start, LineTimeout: time.Minute})
		r.write("0.log", criLine("stderr", "F", "loading")+criLine("stderr", "P", "\r1%"))
		s, now := r.open(), time.Now()
		for i := range 70 { // the file never pauses
			r.write("0.log", criLine("stdout", "F", fmt.Sprint(i)))
			poll(s, now.Add(time.Duration(i)*time.Second))
			if i != 3 {
				continue
			}
			if r.recorder.times["loading"] != 1 || r.recorder.times["2"] != 1 {
				t.Errorf("%q: stored %q", start, r.recorder.order)
			}
			// With record_start, the last line of stdout waits briefly.
			if got := s.Stats(); got.UnfinishedLines != 1 || (got.WaitingBytes > 0) != (start != "") {
				t.Errorf("%q: got %+v", start, got)
			}
		}
		if r.recorder.times["\r1%"] != 1 || s.Stats().CutLines != 1 {
			t.Errorf("%q: after line_timeout, stored %q, %+v", start, r.recorder.order, s.Stats())
		}
	}
}

func TestTheLimitAppliesToTheMessage(t *testing.T) {
	for name, c := range map[string]struct {
		line    func(output, tag, text string) string
		message string
		records int
	}{
		"escaped to six times the limit": {dockerLine, strings.Repeat("<", maxRecordBytes), 1},
		"one byte more":                  {criLine, strings.Repeat("x", maxRecordBytes+1), 2},
		"characters across parts":        {criLine, strings.Repeat("€", maxRecordBytes-1000), 3},
	} {
		r := newRig(t, Options{Paths: []string{"0.log"}, Container: true, Format: FormatJSON})
		cuts := int64(0)
		for part := range slices.Chunk(inParts(c.line, "stdout", c.message, 16384), 40) {
			r.write("0.log", strings.Join(part, ""))
			s := r.open()
			poll(s, time.Now())
			s.stop()
			cuts += s.Stats().CutLines
		}
		joined := ""
		for i, text := range r.recorder.order {
			var rec jsonRecord
			r.must(json.Unmarshal([]byte(text), &rec))
			joined += rec.Line
			if rec.Partial != (i < c.records-1) {
				t.Errorf("%s: record %d has partial = %v", name, i, rec.Partial)
			}
		}
		if joined != c.message || len(r.recorder.order) != c.records || cuts != int64(c.records-1) {
			t.Errorf("%s: %d bytes in %d records, %d cuts counted", name, len(joined), len(r.recorder.order), cuts)
		}
	}
}

func TestEverySplitIsCounted(t *testing.T) {
	trace := slices.Repeat([]string{" at " + strings.Repeat("x", 1000)}, 1500)
	for name, c := range map[string]struct {
		opts Options
		text string
	}{
		"a line":   {Options{}, strings.Repeat("x", maxRecordBytes+10) + "\n"},
		"a record": {Options{RecordStart: `^\S`}, strings.Join(trace, "\n") + "\n"},
		"a container's record": {
			Options{RecordStart: `^\S`, Container: true}, strings.Repeat(criLine("stderr", "F", trace[0]), len(trace)),
		},
	} {
		c.opts.Paths = []string{"0.log"}
		r := newRig(t, c.opts)
		r.write("0.log", c.text)
		s := r.open()
		if got := r.settle(s); len(got) != 2 || s.Stats().CutLines != 1 {
			t.Errorf("%s: %d records, %d cuts counted", name, len(got), s.Stats().CutLines)
		}
	}
}

func TestHeldTextIsLostOnlyWithAReport(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"0.log"}, Container: true})
	r.write("0.log", criLine("stderr", "P", "start "))
	s := r.open()
	poll(s, time.Now())
	r.rotate("0.log", false)
	r.write("0.log", criLine("stdout", "F", "other"))
	poll(s, time.Now())
	s.stop()
	r.must(os.Remove(filepath.Join(r.dir, "0.log.1")))
	r.write("0.log", criLine("stderr", "F", "end"))
	s = r.open()
	if got := r.settle(s); !slices.Equal(got, []string{"other", "end"}) || s.Stats().LostBytes != int64(len("start ")) {
		t.Errorf("got %q, %+v", got, s.Stats())
	}
}

func TestHeldTextSurvivesAChangeOfOptions(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"0.log"}, Container: true})
	first := criLine("stdout", "F", "first")
	r.write("0.log", first+criLine("stderr", "P", "held")+criLine("stdout", "F", "second"))
	s := r.open()
	poll(s, time.Now())
	s.stop()
	r.set.Container = false
	if got := r.settle(r.open()); !slices.Equal(got, []string{"first", "second", "held"}) {
		t.Errorf("got %q", got)
	}
}

// Version 1.4.0 has stored these bytes.
func TestGoldenPositionWithHeldText(t *testing.T) {
	const golden = "af010002636e6577046007a201000200080009000a000b8200000c8200000e000f820000128200001583000000181aa5" +
		"0183a10183600000a30183636f6c641901900302183c0309a10183600000028182636f6c641901f403185a0482185a07" +
		"0583185a0800181bf5"
	want := position{ID: "new", Offset: 90, Tail: fingerprint{Len: 90, Sum: 7}, CRLF: true}
	want.Digest = digest{Len: 90, IEEE: 8}
	want.Held = &held{Earlier: []earlierFile{{Stream: "old", End: 500}}, Offset: 90, Tail: want.Tail, Digest: want.Digest}
	want.Held.Outputs[stderr] = heldOutput{From: location{Stream: "old", Offset: 400, Skip: 3}, Bytes: 60, Grew: 9}
	value, _ := hex.DecodeString(golden)
	var got position
	if err := cbor.Unmarshal(value, &got); err != nil || !reflect.DeepEqual(got.loadedForm(), want) {
		t.Errorf("got %+v, %v; this version stores %x", got.loadedForm(), err, store{}.progress(want).Value)
	}
}
