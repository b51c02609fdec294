package filesource

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/wab"
)

func TestStateHasAVersionAndRefusesALaterOne(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.open()
	if text, err := os.ReadFile(r.set.State); err != nil || !strings.Contains(string(text), `"version":1`) {
		t.Errorf("the state has no version: %s, %v", text, err)
	}
	for _, later := range []string{`{"version":2}`, `{"files":"of another type","version":2}`} {
		r.must(os.WriteFile(r.set.State, []byte(later), 0o600))
		if _, err := New(r.set, r.recorder); err == nil || !strings.Contains(err.Error(), "version 2") {
			t.Errorf("%s: got %v, want an error that names the version", later, err)
		}
	}
}

// testdata/v1 is a data directory whose log has one scanned pattern and one position.
func TestGoldenPositions(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/v1")); err != nil {
		t.Fatal(err)
	}
	log, err := wab.Open(dir, wab.Options{SegmentBytes: wab.MinSegmentBytes})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	o := Options{Paths: []string{"/var/log/app/*.log"}}
	o.SetDataFolder(dir)
	s, err := New(o, log.Shards()[0])
	if err != nil {
		t.Fatal(err)
	}
	want := goldenPosition
	if want.Epoch = s.store.epoch(); len(s.streams) != 1 || s.streams[0].position != want || len(s.scanned) != 1 {
		t.Errorf("got %+v after %q", s.streams, s.scanned)
	}
}

var goldenPosition = position{
	ID: "A", State: draining, Path: "/var/log/app/a.log", Real: "/var/log/pods/0.log", Name: "/var/log/pods/0.log.1",
	File: identity{1, 2}, Size: 9, Modified: 3, Offset: 8, Head: headOf([]byte("one\ntwo\n")),
	Tail: tailOf([]byte("one\ntwo\n")), Encoding: "utf-8", Born: 4, Glimpse: tailOf([]byte("x")), GlimpseEnd: 9,
	Packed: tailOf([]byte("y")), Arrived: 6, number: 2,
}

func TestPositionsInTheStateFileAreTakenOver(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.write("app.log", "one\n")
	first := r.open()
	r.settle(first)
	file := *first.store.file
	for i, p := range r.recorder.Progress(first.store.owner) {
		file.Streams[fmt.Sprint(i)] = []byte(p.Value)
	}
	text, err := json.Marshal(file)
	r.must(err)
	r.must(os.WriteFile(r.set.State, text, 0o600))

	r.recorder = newRecorder(t)
	for _, line := range []string{"two", "three"} {
		r.write("app.log", line+"\n")
		r.settle(r.open())
	}
	if got := r.recorder.order; !slices.Equal(got, []string{"two", "three"}) {
		t.Errorf("stored %q", got)
	}
}
