package filesource

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// settle polls until every pause has passed, and returns the records.
func (r *rig) settle(s *Source) []string {
	for _, after := range []time.Duration{0, 10 * time.Second, 20 * time.Second} {
		poll(s, time.Now().Add(after))
	}
	return r.recorder.order
}

// Each text gives the same records whether it is there at once, or arrives byte by byte with a restart
// after each.
func TestRecordsOfText(t *testing.T) {
	const cri = "2026-01-02T03:04:05Z "
	for name, c := range map[string]struct {
		opts Options
		text string
		want []string
	}{
		"BOM, CRLF, no last ending": {Options{}, "\xef\xbb\xbfa\r\n\r\nb€", []string{"a", "b€"}},
		"UTF-16":                    {Options{}, "\xff\xfe\x0a\x4e\r\x00\n\x00b\x00\n\x00", []string{"上", "b"}},
		"legacy":                    {Options{Encoding: "windows-1252"}, "Zo\xeb\n", []string{"Zoë"}},
		"whole start line":          {Options{RecordStart: "^--$"}, "--\r\na\r\n--\r\nb\r\n", []string{"--\na", "--\nb"}},
		"CRI": {
			Options{Container: true},
			cri + "stdout P a \n" + cri + "stderr F e\n" + cri + "stdout F b\n" + cri + "stdout F\nother\n",
			[]string{"e", "a b", "other"},
		},
		"Docker with a stack trace": {
			Options{Container: true, RecordStart: `^\S`},
			`{"log":"x","stream":"stderr"}` + "\n" + `{"log":"y\n","stream":"stderr"}` + "\n" +
				`{"log":" at z\n","stream":"stderr"}` + "\n" + `{"log":"next\n","stream":"stderr"}` + "\n",
			[]string{"xy\n at z", "next"},
		},
	} {
		for _, step := range []int{len(c.text), 1} {
			c.opts.Paths = []string{"app.log"}
			c.opts.LineTimeout = 15 * time.Second // not every system says that a file is closed
			r := newRig(t, c.opts)
			for part := range slices.Chunk([]byte(c.text), step) {
				r.write("app.log", string(part))
				s := r.open()
				poll(s, time.Now())
				s.stop()
			}
			if got := r.settle(r.open()); !slices.Equal(got, c.want) {
				t.Errorf("%s, %d bytes at a time: got %q, want %q", name, step, got, c.want)
			}
		}
	}
}

func TestJSONKeepsEveryByte(t *testing.T) {
	const dir = "pods/shop_cart-5d_0123abcd-0000-4000-8000-0123456789ab/web"
	r := newRig(t, Options{Paths: []string{"pods/**/*.log"}, Format: FormatJSON, Container: true})
	r.must(os.MkdirAll(filepath.Join(r.dir, dir), 0o700))
	long := "x" + strings.Repeat("€", maxRecordBytes)
	r.write(dir+"/0.log", "T stdout F Zo\xeb\n"+long+"\n")
	var got []jsonRecord
	joined := ""
	for _, text := range r.settle(r.open()) {
		var rec jsonRecord
		r.must(json.Unmarshal([]byte(text), &rec))
		got, joined = append(got, rec), joined+rec.Line
	}
	if first := got[0]; string(first.Exact) != "Zo\xeb" || first.Time != "T" || first.Stream != "stdout" ||
		first.container != (container{"shop", "cart-5d", "web"}) {
		t.Errorf("got %+v", first)
	}
	if joined != got[0].Line+long || !got[1].Partial || got[len(got)-1].Partial {
		t.Errorf("the long line has %d bytes in %d parts", len(joined), len(got)-1)
	}
}

func TestOnlyWhatWasAskedForIsRead(t *testing.T) {
	for name, c := range map[string]struct {
		opts Options
		want string
	}{
		"one name":    {Options{Paths: []string{"audit"}}, "audit"},
		"any depth":   {Options{Paths: []string{"**/*.log"}, Exclude: []string{"old.*", "**/b/**"}}, "a/one.log top.log"},
		"alternative": {Options{Paths: []string{"{top,old}.log"}, IgnoreOlder: time.Minute}, "top.log"},
		"at the end":  {Options{Paths: []string{"*"}, StartAt: StartAtEnd}, ""},
	} {
		r := newRig(t, c.opts)
		r.set.Own = []string{filepath.Join(r.dir, "data"), filepath.Join(r.dir, "out.log")}
		for _, file := range []string{
			"audit", "audit-keys.txt", "audit.1", "top.log", "old.log", "a/one.log", "a/b/two.log", "data/x.log", "out.log",
		} {
			r.must(os.MkdirAll(filepath.Dir(filepath.Join(r.dir, file)), 0o700))
			r.write(file, file+"\n")
			if file == "old.log" || file == "audit.1" {
				r.must(os.Chtimes(filepath.Join(r.dir, file), time.Time{}, time.Now().Add(-time.Hour)))
			}
		}
		s := r.open()
		poll(s, time.Now())
		r.write("audit.pos", "position\n")
		if name != "at the end" {
			r.write("audit.2", "no rotation made this\n")
		} else {
			r.write("top.log", "later\n")
			c.want = "later position"
		}
		if got := strings.Join(slices.Sorted(slices.Values(r.settle(s))), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestPreallocatedFileIsReadAsItFills(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.write("app.log", strings.Repeat("\x00", 3*maxRecordBytes))
	f, err := os.OpenFile(filepath.Join(r.dir, "app.log"), os.O_WRONLY, 0)
	r.must(err)
	defer f.Close()
	s := r.open()
	for i := range 3 {
		r.settle(s)
		f.WriteAt(fmt.Appendf(nil, "%d\n", i), int64(2*i))
	}
	r.settle(s)
	r.must(f.Truncate(6))
	if got := r.settle(s); !slices.Equal(got, []string{"0", "1", "2"}) || s.Stats().Losses > 0 {
		t.Errorf("got %q, %+v", got, s.Stats())
	}
}

func TestHoleAfterATruncationIsSkipped(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	r.write("app.log", strings.Repeat("\x00", 2*maxRecordBytes+100)+"after\n")
	if got := r.settle(r.open()); !slices.Equal(got, []string{"after"}) {
		t.Errorf("got %.40q", got)
	}
}

func TestStatsShowUnreadBytesLossesAndProblems(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"app.log", "misspelt/*.log"}, maxOpen: -1})
	r.write("app.log", "read\nunread")
	s := r.open()
	poll(s, time.Now())
	if got := s.Stats(); got.Files != 1 || got.UnreadBytes != 6 || len(got.Problems) != 1 ||
		!strings.Contains(got.Problems[0], "misspelt") {
		t.Errorf("got %+v", got)
	}
	r.must(os.Remove(filepath.Join(r.dir, "app.log")))
	r.settle(s)
	if got := s.Stats(); got.Files != 0 || got.Losses != 1 ||
		got.LastLoss != (Loss{filepath.Join(r.dir, "app.log"), 5, 6}) {
		t.Errorf("got %+v", got)
	}
}

func TestPositionsOfAnEarlierReleaseAreTakenOver(t *testing.T) {
	r := newRig(t, Options{Paths: []string{"*.log"}, StartAt: StartAtEnd})
	r.write("app.log", "stored\nnew\n")
	old, _ := json.Marshal(stateFile{Version: 1, Looked: time.Now(), Files: []oldPosition{
		{Path: filepath.Join(r.dir, "app.log"), Offset: 7, Known: []byte("stored\n")},
	}})
	r.must(os.WriteFile(r.set.State, old, 0o600))
	r.rotate("app.log", false)
	r.write("app.log", "newer\n")
	for range 2 {
		s := r.open()
		if got := r.settle(s); !slices.Equal(got, []string{"new", "newer"}) {
			t.Errorf("got %q", got)
		}
		s.stop()
	}
}

func TestACopyThatIsSeenEmptyIsNotANewFile(t *testing.T) {
	for _, copy := range []string{"app.log.1", "app.1.log"} {
		r := newRig(t, Options{Paths: []string{"app*"}})
		r.write("app.log", "old\n")
		s, now := r.open(), time.Now()
		for _, step := range []func(){
			func() {}, func() { r.write(copy, "") }, func() { r.write(copy, "old\n") },
			func() { r.must(os.WriteFile(filepath.Join(r.dir, "app.log"), []byte("new\n"), 0o600)) },
		} {
			step()
			now = now.Add(time.Second)
			poll(s, now)
		}
		if got := r.settle(s); !slices.Equal(got, []string{"old", "new"}) {
			t.Errorf("%s: got %q", copy, got)
		}
	}
}
