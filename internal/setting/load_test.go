package setting

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
)

// app is a configuration with a setting of each kind.
type app struct {
	Name    string
	Level   string
	Count   int
	Buffer  int
	Size    int64
	Wait    time.Duration
	On      bool
	Words   []string
	IDs     []uint32
	Headers map[string]string
	Sink    remote
	Queues  []queue
}

type remote struct {
	URL     string
	Pending int
}

func (r *remote) Declare(s *Section) {
	s.Reloadable()
	s.Text("url", &r.URL, "", "Address.").Address()
	s.Int("pending", &r.Pending, 7, "Records that wait.").Between(1, 10)
}

type queue struct {
	Path string
	Keep int64
}

func (q *queue) Declare(s *Section) {
	s.Text("path", &q.Path, "", "Path.").Example(`"/q"`)
	s.Size("keep", &q.Keep, 1<<20, "Bytes to keep.").AtLeast(4096)
}

func (a *app) Declare(s *Set) {
	s.Program, s.Prefix, s.Reload = "app", "APP_", "SIGHUP"
	s.Section("", "All of it.").Text("name", &a.Name, "x", "Name.").Short("name", "APP")
	m := s.Section("main", "The main things.")
	m.Choice("level", &a.Level, "low or high.", "low", "high").Reloads()
	m.Int("count", &a.Count, 3, "How many.").Between(1, 5)
	m.Bytes("buffer", &a.Buffer, 1<<10, "Buffer.")
	m.Size("size", &a.Size, 1<<20, "Size.")
	m.Time("wait", &a.Wait, time.Minute, "Wait.").AtLeast(time.Second)
	m.Bool("on", &a.On, "On.").Short("on", "")
	m.Texts("words", &a.Words, []string{"a"}, "Words.").Short("word", "")
	m.IDs("ids", &a.IDs, "Ids.")
	m.Map("headers", &a.Headers, "Headers.").Secret()
	s.Share(Shared{
		Flag: "url", Variable: "APP_URL", Help: "Address.",
		Choose: func(l *Loader, origin, value string) string {
			if value == "bad" {
				l.Fault(origin, "sink.url", errors.New("is bad"))
				return ""
			}
			return "sink.url"
		},
	}, s.Options("sink", "Where to.", &a.Sink).Key("url"))
	Tables(s, "queue", "One for each queue.", &a.Queues)
}

func (a *app) Check(l *Loader) {
	l.Join(Complete("sink", &a.Sink).Err())
	for i := range a.Queues {
		f := Complete("queue["+string(rune('0'+i))+"]", &a.Queues[i])
		f.If(a.Queues[i].Path == "", "path", "is required")
		l.Join(f.Err())
	}
}

// load loads text as a file. In the returned errors, the path is replaced with F.
func load(t *testing.T, text string, src Source) (*app, *Loader, string) {
	t.Helper()
	src.File = filepath.Join(t.TempDir(), "f.toml")
	if err := os.WriteFile(src.File, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a := new(app)
	l := Load(a, src)
	faults := ""
	if err := l.Err(); err != nil {
		faults = strings.ReplaceAll(err.Error(), src.File, "F")
	}
	return a, l, faults
}

func TestValuesOfEachKind(t *testing.T) {
	want := app{
		Name: "n", Level: "high", Count: 5, Buffer: 2 << 10, Size: 4096, Wait: 2 * time.Second, On: true,
		Words: []string{"b", "c"}, IDs: []uint32{1, 2}, Headers: map[string]string{"A": "b"},
		Sink: remote{"http://h", 9}, Queues: []queue{{"/a", 1 << 20}, {"/b", 8192}},
	}
	rest := "[main.headers]\nA = \"b\"\n[[queue]]\npath = \"/a\"\n[[queue]]\npath = \"/b\"\nkeep = \"8KiB\"\n"
	file := `name = "n"
[main]
level = "high"
count = 5
buffer = "2KiB"
size = 4096
wait = "2s"
on = true
words = ["b", "c"]
ids = [1, 2]
[sink]
url = "http://h"
pending = 9
` + rest
	texts := map[string]string{
		"name": "n", "main.level": "high", "main.count": "5", "main.buffer": "2KiB", "main.size": "4096",
		"main.wait": "2s",
		"main.on":   "true", "main.words": "b, c", "main.ids": "1,2", "sink.pending": "9",
	}
	var env []string
	var set Set
	new(app).Declare(&set)
	for key, value := range texts {
		env = append(env, set.Variable(key)+"="+value)
	}
	flags := map[string]string{"url": "http://h"}
	for key, value := range texts {
		flags[key] = value
	}
	for name, tc := range map[string]struct {
		text string
		src  Source
	}{
		"file": {file, Source{}}, "variables": {rest, Source{Env: append(env, "APP_URL=http://h")}},
		"flags": {rest, Source{Flags: flags}},
	} {
		t.Run(name, func(t *testing.T) {
			got, _, faults := load(t, tc.text, tc.src)
			if faults != "" || !reflect.DeepEqual(*got, want) {
				t.Errorf("got  %+v\nwant %+v\n%s", *got, want, faults)
			}
		})
	}
}

func TestFlagsBeatVariablesBeatTheFile(t *testing.T) {
	a, l, faults := load(t, "name = \"file\"\n[main]\ncount = 1\nbuffer = 1\n", Source{
		Env:   []string{"APP=env", "APP_MAIN_COUNT=2", "APP_URL=env", "APP_MAIN_BUFFER=", "APP_OTHER=x"},
		Flags: map[string]string{"name": "flag", "url": "flag"},
	})
	if faults != "" || a.Name != "flag" || a.Count != 2 || a.Buffer != 1 || a.Sink.URL != "flag" {
		t.Errorf("got %+v, %s", a, faults)
	}
	for key, want := range map[string]string{
		"name": "--name", "main.count": "APP_MAIN_COUNT", "sink.url": "--url", "main.size": "",
	} {
		if got := l.Origin(key); got != want {
			t.Errorf("%s comes from %q, want %q", key, got, want)
		}
	}
}

func TestFaultsReportTheirOrigin(t *testing.T) {
	for name, tc := range map[string]struct {
		text string
		src  Source
		want string
	}{
		"all at once, in the order of the file": {
			"[main]\nsize = \"-1B\"\nlevel = \"x\"\n[[queue]]\npath = \"/a\"\nkeep = 5\n[[queue]]\nkep = " +
				"3\n[sink]\npending = 11\n",
			Source{},
			"F:2: main.size: -1B is negative\nF:3: main.level: \"x\" is not one of low, high\nF:6: queue[0].keep: " +
				"5B is less than 4KiB\nF:7: queue[1].path: is required\nF:8: queue[1].kep: unknown key: did you " +
				"mean queue[1].keep?\nF:10: sink.pending: 11 is not between 1 and 10",
		},
		"a value that cannot be read has one fault": {
			"[main]\ncount = \"x\"\n",
			Source{},
			"F:2: main.count: \"x\" is not a whole number",
		},
		"a section that is a value": {
			"main = 1\n",
			Source{},
			"F:1: main: is a section: write [main] and its keys below",
		},
		"a list that is a table": {
			"[queue]\npath = \"/q\"\n",
			Source{},
			"F:1: queue: is a list of tables: write [[queue]] and its keys below",
		},
		"unknown section": {"\n[man]\n", Source{}, "F:2: man: unknown section: did you mean [main]?"},
		"right key in the wrong section": {
			"wait = \"1s\"\n",
			Source{},
			"F:1: wait: unknown key: did you mean main.wait?",
		},
		"a quoted name is not a section": {
			"\"main.count\" = 2\n",
			Source{},
			`F:1: "main.count": unknown key: did you mean main.count?`,
		},
		"not TOML": {
			"[main]\ncount = \n",
			Source{},
			"F:2: expected value but found '\\n' instead",
		},
		"variable": {
			"",
			Source{Env: []string{"APP_MAIN_COUNT=9", "APP_MAIN_CONT=1"}},
			"APP_MAIN_CONT: unknown variable: did you mean APP_MAIN_COUNT?\nAPP_MAIN_COUNT: main.count: 9 is not " +
				"between 1 and 5",
		},
		"flag": {
			"",
			Source{Flags: map[string]string{"main.on": "maybe"}},
			"--on: main.on: \"maybe\" is not true or false",
		},
		"shared flag": {"", Source{Flags: map[string]string{"url": "bad"}}, "--url: sink.url: is bad"},
		"a secret of the wrong type": {
			"[main]\nheaders = \"s3cret\"\n[sink]\nurl = [\"s3cret\"]\n",
			Source{},
			"F:2: main.headers: has a value of the wrong type\nF:4: sink.url: has a value of the wrong type",
		},
	} {
		t.Run(name, func(t *testing.T) {
			if _, _, got := load(t, tc.text, tc.src); got != tc.want {
				t.Errorf("got\n%s\nwant\n%s", got, tc.want)
			}
		})
	}
	if err := Load(new(app), Source{File: "/none"}).Err(); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
}

// Update applies the reloadable keys and keeps the current values of the rest.
func TestUpdate(t *testing.T) {
	was, _, _ := load(t, "name = \"a\"\n[sink]\npending = 2\n", Source{})
	is, _, _ := load(t, "name = \"b\"\n[main]\nlevel = \"high\"\n[sink]\npending = 3\n", Source{})
	changed, restart := Update(was, is)
	if !reflect.DeepEqual(changed, []string{"main.level", "sink.pending"}) ||
		!reflect.DeepEqual(restart, []string{"name"}) {
		t.Errorf("changed %q, restart %q", changed, restart)
	}
	if is.Name != "a" || is.Level != "high" || is.Sink.Pending != 3 || was.Sink.Pending != 2 {
		t.Errorf("was %+v, is %+v", was, is)
	}
}

// Apart from its examples, the template yields the defaults, both as written and with every key
// uncommented.
func TestTemplateIsTheDefault(t *testing.T) {
	var b strings.Builder
	if err := Template(&b, new(app)); err != nil {
		t.Fatal(err)
	}
	want, _, _ := load(t, "[[queue]]\npath = \"/q\"\n", Source{})
	for name, text := range map[string]string{
		"as it is": b.String(), "uncommented": regexp.MustCompile(`(?m)^#([a-z])`).ReplaceAllString(b.String(), "$1"),
	} {
		got, _, faults := load(t, text, Source{})
		if changed, restart := Update(want, got); faults != "" || len(changed)+len(restart) > 0 ||
			!reflect.DeepEqual(got.Queues, want.Queues) {
			t.Errorf("%s: %q %q %+v\n%s\n%s", name, changed, restart, got, faults, text)
		}
	}
	for line := range strings.Lines(b.String()) {
		if len(line) > lineWidth+1 {
			t.Errorf("a line of %d bytes: %s", len(line), line)
		}
	}
}

func TestValuesHideSecrets(t *testing.T) {
	_, l, _ := load(t, "[main.headers]\nA = \"s3cret\"\n[sink]\nurl = \"https://u:s3cret@h/x?k=s3cret&l\"\n", Source{})
	got := map[string]string{}
	for _, v := range l.Values() {
		got[v.Key] = v.Value
	}
	if got["main.headers"] != `{ "A" = "(hidden)" }` || got["sink.url"] != `"https://h/x?k=(hidden)&l=(hidden)"` {
		t.Errorf("got %s, %s", got["main.headers"], got["sink.url"])
	}
}

func TestSafeAddress(t *testing.T) {
	for text, want := range map[string]string{
		"http://u:p@h/a#b":                                    "http://h/a",
		"nats://u:p@a:1, tls://t@b":                           "nats://a:1,tls://b",
		"postgres://u:p@a:1,b:2/d":                            "postgres://a:1,b:2/d",
		"postgresql://u:p@a:1,b:2,c/d":                        hidden, // net/url cannot parse it
		"postgres://u@a:1/d?sslmode=x":                        "postgres://a:1/d?sslmode=" + hidden,
		"https://hooks.example/in/T0AB1CD2E/abcdefghijklmnop": "https://hooks.example/in/(hidden)/(hidden)",
		"https://h/api/v1/{segment}/records":                  "https://h/api/v1/{segment}/records",
		"a:9092, b:9092":                                      "a:9092, b:9092",
		"a:9092,u:p@b:9092":                                   hidden,
		"http://[":                                            hidden,
		"https://h/%zz?token=not-an-addr":                     hidden,
	} {
		if got := SafeAddress(text); got != want {
			t.Errorf("%s is shown as %s, want %s", text, got, want)
		}
	}
}

func TestSafeName(t *testing.T) {
	for text, shown := range map[string]bool{
		"/run/secrets/key": true, "./key": true, "API_KEY": true, "credential:key": true, "hunter2": false,
		"aB3dE": false,
	} {
		if got := SafeName(text); (got == text) != shown {
			t.Errorf("%s is shown as %s", text, got)
		}
	}
}
