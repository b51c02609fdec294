package filesource

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// runInputs follows the files once with an input for each of all, whose paths are relative. It returns the
// records of each, sorted and joined by commas.
func (r *rig) runInputs(all ...Options) (got []string, stats Stats) {
	var inputs []Input
	for i, o := range all {
		o.State, o.Paths = r.set.State, slices.Clone(o.Paths)
		for j, p := range o.Paths {
			o.Paths[j] = filepath.Join(r.dir, p)
		}
		inputs = append(inputs, Input{string(rune('a' + i)), o, recorderOf(r.recorder.Log)})
	}
	s, err := NewShared(inputs...)
	r.must(err)
	defer s.stop()
	poll(s, time.Now())
	poll(s, time.Now().Add(time.Hour))
	for _, in := range inputs {
		got = append(got, strings.Join(slices.Sorted(slices.Values(in.Log.(*recorder).order)), ","))
	}
	return got, s.Stats()
}

func (r *rig) wantRecords(want string, all ...Options) Stats {
	r.t.Helper()
	got, stats := r.runInputs(all...)
	if strings.Join(got, "|") != want || stats.Losses > 0 {
		r.t.Errorf("the inputs stored %q, want %q; %+v", strings.Join(got, "|"), want, stats)
	}
	return stats
}

func paths(all ...string) Options { return Options{Paths: all} }

func TestEachInputReadsInItsOwnWay(t *testing.T) {
	r := newRig(t, Options{})
	r.write("latin.log", "caf\xe9\n")
	r.write("trace.log", "1\n at\n")
	r.write("json.log", "j\n")
	r.write("end.log", "old\n")
	stats := r.wantRecords("café|1\n at|"+`{"file":"`+r.dir+`/json.log","line":"j"}|`,
		Options{Paths: []string{"latin.log"}, Encoding: "windows-1252"},
		Options{Paths: []string{"trace.log"}, RecordStart: `^\d`},
		Options{Paths: []string{"json.log"}, Format: FormatJSON},
		Options{Paths: []string{"*.log"}, StartAt: StartAtEnd})
	if stats.Files != 4 || stats.Inputs[3] != (InputStats{Name: "d", Files: 1}) {
		t.Errorf("%+v", stats)
	}
}

func TestAFileBelongsToTheFirstInput(t *testing.T) {
	r := newRig(t, Options{})
	r.write("audit.log", "a1\n")
	r.write("app.log", "p1\n")
	r.must(os.Symlink("audit.log", filepath.Join(r.dir, "link.txt")))
	all := []Options{paths("audit.log"), paths("*.log*"), paths("ap*", "*.txt")}
	stats := r.wantRecords("a1|p1|", all...)
	if p := stats.Problems; len(p) != 2 || !strings.Contains(p[0], "of source c matches only files that belong") {
		t.Errorf("problems: %q", p)
	}
	for _, line := range []string{"a2\n", "a3\n"} { // the second input matches the rotated names
		r.write("audit.log", line)
		r.rotate("audit.log", false)
	}
	r.write("audit.log", "a4\n")
	r.wantRecords("a2,a3,a4||", all...)
}

func TestPositionsFollowTheFilesWhenInputsChange(t *testing.T) {
	r := newRig(t, Options{})
	atEnd := func(all ...string) Options { return Options{Paths: all, StartAt: StartAtEnd} }
	write := func(n string) {
		r.write("x.log", "x"+n+"\n")
		r.write("y.log", "y"+n+"\n")
	}
	write("1")
	r.wantRecords("x1,y1", paths("*.log"))
	write("2")
	r.wantRecords("y2|x2", atEnd("y.log"), atEnd("x.*"))

	write("3") // no input has y.log, which is rotated twice meanwhile
	r.wantRecords("x3", paths("x.log"))
	r.rotate("y.log", false)
	write("4")
	r.rotate("y.log", false)
	write("5")
	r.wantRecords("x4,x5", paths("x.log"))
	r.wantRecords("|y3,y4,y5", paths("x.log"), atEnd("y.log"))

	write("6") // one is followed through a link, and the other is moved
	r.must(os.Symlink("x.log", filepath.Join(r.dir, "link")))
	r.must(os.Rename(filepath.Join(r.dir, "y.log"), filepath.Join(r.dir, "moved")))
	r.wantRecords("y6|x6", atEnd("moved"), atEnd("link"))
}

func TestAnExcludedFileIsNewToALaterInput(t *testing.T) {
	r := newRig(t, Options{})
	app := Options{Paths: []string{"*.log"}, Exclude: []string{"audit.log"}}
	audit := Options{Paths: []string{"audit.log"}, StartAt: StartAtEnd}
	r.write("audit.log", "old\n")
	r.wantRecords("", app)
	r.wantRecords("|", app, audit)
	r.write("audit.log", "new\n")
	r.wantRecords("|new", app, audit)
}

func TestDormantStreamsAreForgottenWithTheirFiles(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"x.log"}})
	r.write("y.log", "y\n")
	r.wantRecords("y", paths("y.log"))
	r.wantRecords("", paths("x.log"))
	if n := len(r.open().dormant); n != 1 {
		t.Errorf("%d dormant streams", n)
	}
	r.must(os.Remove(filepath.Join(r.dir, "y.log")))
	r.wantRecords("", paths("x.log"))
	if n := len(r.open().dormant); n != 0 {
		t.Errorf("%d dormant streams", n)
	}
}

// A short number before the extension may be a rotation, or the name of another program's log.
func TestNumberedNamesGoByTheirText(t *testing.T) {
	r := newRig(t, Options{})
	first, rest := paths("w.log"), paths("*.log")
	r.write("w.log", "w1\n")
	r.write("w-2.log", "other1\n")
	r.wantRecords("w1|other1", first, rest)
	r.write("w-2.log", "other2\n")
	r.wantRecords("", first)
	r.write("w.log", "w2\n")
	r.must(os.Rename(filepath.Join(r.dir, "w.log"), filepath.Join(r.dir, "w.1.log")))
	r.write("w.log", "w3\n")
	r.wantRecords("w2,w3|other2", first, rest)
}
