//go:build linux

package durability

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// followed is a directory of logs and a daemon that follows them.
type followed struct {
	*rig
	logs string
}

func (f *followed) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *followed) at(name string) string { return filepath.Join(f.logs, name) }

func (f *followed) expect(records []string) {
	for _, record := range records {
		f.sent.Send(record)
		f.ack(record, false)
	}
}

// add appends text to a file, and expects the given records from it.
func (f *followed) add(name, text string, records ...string) {
	f.expect(records)
	f.must(os.MkdirAll(filepath.Dir(f.at(name)), 0o700))
	out, err := os.OpenFile(f.at(name), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	f.must(err)
	defer out.Close()
	_, err = out.WriteString(text)
	f.must(err)
}

// newLines returns n lines that no other call returns.
func newLines(n int) (text string, lines []string) {
	for range n {
		lines = append(lines, fmt.Sprintf("2026-01-02 03:04:05 request %09d served", payloads.Add(1)))
	}
	return strings.Join(lines, "\n") + "\n", lines
}

// log appends n new lines to a file.
func (f *followed) log(name string, n int) {
	text, lines := newLines(n)
	f.add(name, text, lines...)
}

// arrive waits for every expected record.
func (f *followed) arrive() {
	f.t.Helper()
	for _, record := range f.sent.Acked() {
		if f.end.Copies(record) == 0 {
			f.AwaitStatus(fmt.Sprintf("%.50q", record), func(launch.Status) bool { return f.end.Copies(record) > 0 })
		}
	}
}

// begin starts the daemon on 100 lines in a file, and waits for them.
func (f *followed) begin(name string) {
	f.t.Helper()
	f.log(name, 100)
	f.Start()
	f.arrive()
}

func (f *followed) rename(from, to string) { f.must(os.Rename(f.at(from), f.at(to))) }

// copy writes a file's text under a new name, with gzip if the name says so.
func (f *followed) copy(from, to string) {
	text, err := os.ReadFile(f.at(from))
	f.must(err)
	if strings.HasSuffix(to, ".gz") {
		var packed bytes.Buffer
		z := gzip.NewWriter(&packed)
		z.Write(text)
		z.Close()
		text = packed.Bytes()
	}
	f.add(to, string(text))
}

func (f *followed) copyTruncate(to string) {
	f.copy("app.log", to)
	f.must(os.Truncate(f.at("app.log"), 0))
}

// replace gives a file another inode, as an editor does.
func (f *followed) replace(name string) {
	f.copy(name, ".swap")
	f.rename(".swap", name)
}

// json returns the record of a line of app.log in the format json.
func (f *followed) json(line, more string) string {
	return fmt.Sprintf(`{"file":%q,"line":"%s"%s}`, f.at("app.log"), line, more)
}

// Each case is a fault that users have reported of other log shippers. Exactly the expected records arrive.
func TestFaultsOfOtherShippers(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	for name, c := range map[string]struct {
		path, settings string
		run            func(*followed)
	}{
		"copytruncate and compress while stopped": {run: func(f *followed) {
			f.begin("app.log")
			f.Stop()
			f.log("app.log", 100)
			f.copyTruncate("app.log.1.gz")
			f.log("app.log", 100)
			f.Start()
		}},
		"two rotations while stopped": {run: func(f *followed) {
			f.begin("app.log")
			f.Stop()
			f.log("app.log", 100)
			f.copy("app.log", "app.log.2.gz")
			f.must(os.Remove(f.at("app.log")))
			f.log("app.log.1", 100)
			f.log("app.log", 100)
			f.Start()
		}},
		"a last line without its end": {run: func(f *followed) {
			f.begin("app.log")
			f.add("app.log", "out of memory", "out of memory")
		}},
		"files that no path names": {path: "audit", run: func(f *followed) {
			f.begin("audit")
			for _, other := range []string{"audit-keys.txt", "audit.pos", "audit.2026-01-02.zip"} {
				f.add(other, "private\n")
			}
			f.rename("audit", "audit.1") // so a scan has seen them before the next line arrives
			f.log("audit", 1)
			f.arrive()
			f.log("audit", 1)
		}},
		"excluded files": {path: "*", settings: `exclude = ["*.gz"]`, run: func(f *followed) {
			f.add("a.gz", "private\n")
			f.begin("b.log")
		}},
		"subfolders": {path: "**/*.log", run: func(f *followed) {
			f.log("a/one.log", 1)
			f.log("a/b/two.log", 1)
			f.begin("top.log")
		}},
		"entries divided by dashes": {settings: "record_start = '^------$'", run: func(f *followed) {
			f.add("app.log", "------\na\n------\nb\n", "------\na", "------\nb")
			f.Start()
		}},
		"a byte order mark": {run: func(f *followed) {
			f.add("app.log", "\xef\xbb\xbfa\r\nb\r\n", "a", "b")
			f.Start()
		}},
		"UTF-16": {run: func(f *followed) {
			f.add("app.log", "\xff\xfe\x0a\x4e\r\x00\n\x00b\x00\n\x00", "上", "b")
			f.Start()
		}},
		"Latin-1 in JSON": {settings: "format = \"json\"\nencoding = \"iso-8859-1\"", run: func(f *followed) {
			f.add("app.log", "Zo\xeb\n", f.json("Zoë", ""))
			f.Start()
		}},
		"an overlong line": {settings: `format = "json"`, run: func(f *followed) {
			first := strings.Repeat("€", 1<<20/3)
			f.add("app.log", first+"€ end\n", f.json(first, `,"partial":true`), f.json("€ end", ""))
			f.Start()
		}},
		"another inode while stopped": {run: func(f *followed) {
			f.begin("app.log")
			f.Stop()
			f.replace("app.log")
			f.begin("app.log")
		}},
		"a folder that is mounted late": {path: "disk/app.log", run: func(f *followed) {
			f.begin("disk/app.log")
			f.Stop()
			f.log("disk/app.log", 1)
			f.rename("disk", "away")
			f.Start()
			f.AwaitStatus("a warning", func(s launch.Status) bool { return len(s.Warnings) > 0 })
			f.rename("away", "disk")
		}},
		"saved by replacement": {run: func(f *followed) {
			f.begin("app.log")
			for range 4 {
				f.replace("app.log")
				f.log("app.log", 100)
				f.arrive()
			}
		}},
		"a first start at the end": {path: "*.log", settings: `start_at = "end"`, run: func(f *followed) {
			f.add("old.log", "old\n")
			f.Start()
			f.Await("the first scan", func() bool {
				status, _ := f.Command("status", "--json").Output()
				return strings.Contains(string(status), `"files": 1,`)
			})
			f.log("old.log", 1)
			f.log("new.log", 1)
		}},
		"partial lines of a container": {settings: "container = true", run: func(f *followed) {
			const cri = "2026-01-02T03:04:05Z stdout "
			f.add("app.log", cri+"P a\n"+cri+"F b\n"+`{"log":"c","stream":"stdout"}`+"\n"+
				`{"log":"d\n","stream":"stdout"}`+"\n", "ab", "cd")
			f.Start()
		}},
		"a reused inode": {path: "*.log", run: func(f *followed) {
			f.begin("a.log")
			f.Stop()
			f.rename("a.log", "b.log")
			f.must(os.Truncate(f.at("b.log"), 0))
			f.log("b.log", 50)
			f.begin("b.log")
		}},
		"equal first lines": {path: "*.log", run: func(f *followed) {
			banner := strings.Repeat("banner ", 230)
			for _, name := range []string{"a.log", "b.log", "c.log"} {
				f.add(name, banner+"\n", banner)
				f.log(name, 10)
			}
			f.Start()
		}},
		"a link that is pointed elsewhere": {run: func(f *followed) {
			f.must(os.Symlink("first", f.at("app.log")))
			f.begin("first")
			f.log("first", 100)
			f.log("second", 100)
			f.must(os.Symlink("second", f.at("link")))
			f.rename("link", "app.log")
		}},
		"rotated names that match": {path: "app*", run: func(f *followed) {
			f.begin("app.log")
			f.rename("app.log", "app-20260102.log")
			f.log("app.log", 100)
			f.arrive()
			f.copyTruncate("app.1.log")
			f.log("app.log", 100)
		}},
		"a hole after copytruncate": {run: func(f *followed) {
			f.begin("app.log")
			f.copyTruncate("app.log.1")
			f.must(os.Truncate(f.at("app.log"), 1_700_000))
			f.log("app.log", 100)
		}},
		"rewritten at the same size and shorter": {run: func(f *followed) {
			f.begin("app.log")
			for _, n := range []int{100, 10} {
				f.must(os.Truncate(f.at("app.log"), 0))
				f.log("app.log", n)
				f.arrive()
			}
		}},
		"rotations while the log is full": {run: func(f *followed) {
			f.Env = append(f.Env, "WEIR_WAB_MAX_BYTES=1MiB")
			f.begin("app.log")
			f.end.up.Store(false)
			f.log("app.log", 30_000)
			f.AwaitStatus("a full log", func(s launch.Status) bool { return !s.Ready })
			for n := range 3 {
				f.rename("app.log", fmt.Sprint("app.log-2026010", n+1))
				f.log("app.log", 100)
			}
			f.end.up.Store(true)
		}},
		"a deleted file": {run: func(f *followed) {
			f.begin("app.log")
			out, err := os.OpenFile(f.at("app.log"), os.O_APPEND|os.O_WRONLY, 0)
			f.must(err)
			defer out.Close()
			f.must(os.Remove(out.Name()))
			text, lines := newLines(100)
			f.expect(lines)
			_, err = out.WriteString(text)
			f.must(err)
		}},
		"the last record of several lines": {settings: `record_start = '^\S'`, run: func(f *followed) {
			f.add("app.log", "error\n at x\n", "error\n at x")
			f.Start()
		}},
		"a FIFO, a folder and a dead link": {path: "*.log", run: func(f *followed) {
			f.must(syscall.Mkfifo(f.at("a.log"), 0o600))
			f.must(os.Mkdir(f.at("b.log"), 0o700))
			f.must(os.Symlink("nowhere", f.at("c.log")))
			f.begin("d.log")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			own, logs := t.TempDir(), t.TempDir()
			f, config := &followed{newRig(t, filepath.Join(own, "data")), logs}, filepath.Join(own, "weir.toml")
			path := f.at(cmp.Or(c.path, "app.log"))
			weirtest.WriteFile(t, config, fmt.Sprintf("[source.file]\npaths = [%q]\n%s\n", path, c.settings))
			f.Args = []string{"--config", config}
			f.end.up.Store(true)
			c.run(f)
			f.arrive()
			f.drain()
			f.verify("")
		})
	}
}
