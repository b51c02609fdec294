package setting

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// station is a section that may be repeated.
type station struct {
	Name string
	Sink remote
}

func (s *station) Declare(set *Set) {
	set.Section("station", "A station.").Text("name", &s.Name, "", "Its name.")
	set.Options("station.sink", "Where it sends.", &s.Sink)
}

// line is a configuration with one or more stations.
type line struct {
	One  station
	Many []station
}

func (l *line) Declare(s *Set) {
	s.Program, s.Prefix = "line", "LINE_"
	l.One.Declare(s)
	Repeated(s, "station", &l.Many)
}

func (l *line) Check(loaded *Loader) {
	for i, part := range loaded.Parts("station") {
		part.If(l.Many[i].Name == "", "station.name", "is required")
	}
}

func loadLine(t *testing.T, text string) (*line, *Loader, string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "f.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	l := new(line)
	loaded := Load(l, Source{File: file})
	faults := ""
	if err := loaded.Err(); err != nil {
		faults = strings.ReplaceAll(err.Error(), file, "F")
	}
	return l, loaded, faults
}

func TestASectionCanBeRepeated(t *testing.T) {
	l, loaded, faults := loadLine(t, `[[station]]
name = "a"
[station.sink]
url = "http://a"
[[station]]
name = "b"
[station.sink]
url = "http://b"
pending = 3
`)
	if faults != "" || len(l.Many) != 2 || l.Many[0].Sink.URL != "http://a" ||
		l.Many[1].Sink != (remote{"http://b", 3}) {
		t.Errorf("got %+v, %s", l, faults)
	}
	var got []string
	for _, v := range loaded.Values() {
		if v.Origin != "default" {
			got = append(got, v.Key)
		}
	}
	want := []string{
		"station[0].name", "station[0].sink.url", "station[1].name", "station[1].sink.url",
		"station[1].sink.pending",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("values of %q, want %q", got, want)
	}
	if l, _, faults := loadLine(t, "[station]\nname = \"a\"\n"); faults != "" || l.One.Name != "a" || l.Many != nil {
		t.Errorf("one section: %+v, %s", l, faults)
	}
}

func TestFaultsOfRepeatedSectionsHaveTheirLines(t *testing.T) {
	_, _, faults := loadLine(t,
		"[[station]]\nname = \"a\"\n[station.sink]\nurk = 1\n[[station]]\n[station.sink]\npending = \"x\"\n")
	for _, want := range []string{
		"F:4: station.sink.urk: unknown key", "F:5: station.name: is required",
		"F:7: station.sink.pending: ",
	} {
		if !strings.Contains(faults, want) {
			t.Errorf("%q is missing in:\n%s", want, faults)
		}
	}
}

func TestUpdateOfRepeatedSections(t *testing.T) {
	const a, b = "[[station]]\nname = \"a\"\n[station.sink]\npending = 2\n",
		"[[station]]\nname = \"b\"\n[station.sink]\npending = 3\n"
	for _, tc := range []struct {
		name, is         string
		changed, restart []string
		pending          int // the first station's value after the update
	}{
		{"nothing", a + b, nil, nil, 2},
		{"a value", strings.Replace(a, "2", "5", 1) + b, []string{"station[0].sink.pending"}, nil, 5},
		{"the order", b + a, nil, []string{"station"}, 2},
		{"one less", b, nil, []string{"station"}, 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			was, _, _ := loadLine(t, a+b)
			is, _, _ := loadLine(t, tc.is)
			changed, restart := Update(was, is)
			if !reflect.DeepEqual(changed, tc.changed) || !reflect.DeepEqual(restart, tc.restart) {
				t.Errorf("changed %q, restart %q", changed, restart)
			}
			if len(is.Many) != 2 || is.Many[0].Sink.Pending != tc.pending || was.Many[0].Sink.Pending != 2 {
				t.Errorf("was %+v, is %+v", was, is)
			}
		})
	}
}
