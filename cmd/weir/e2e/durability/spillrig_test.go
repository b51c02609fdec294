package durability

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// spillRig is a weir with an order key and one busy key.
type spillRig struct {
	*launchtest.Weir
	*gatedEndpoint
	t          *testing.T
	data, file string

	// These become the configuration at each start.
	wab, drain string // lines of those sections
	sinks      []spillSink

	pushed []spillEvent
}

type spillSink struct {
	name   string // "" for [sink]
	path   string
	source string // "" for all
	extra  string // lines of its section
}

func newSpillRig(t *testing.T, dir string) *spillRig {
	r := &spillRig{t: t, data: filepath.Join(dir, "data"), file: filepath.Join(t.TempDir(), "weir.toml")}
	r.gatedEndpoint = newGatedEndpoint(t)
	r.Weir = launchtest.NewWeir(t, r.data, "WEIR_CONFIG="+r.file, "SPILL_KEY="+strings.Repeat("5a", 32))
	r.sinks = []spillSink{{name: "first", path: gatedPath}}
	return r
}

func (r *spillRig) configure() {
	// Small segments are deleted soon after a spill. No request may time out, because none is meant to fail.
	text := "[wab]\nsegment_bytes = '64KiB'\n" + r.wab +
		"[drain]\norder_key = '{.key}'\nbackoff_max = '200ms'\nsink_timeout = '1h'\n" + r.drain
	if slices.ContainsFunc(r.sinks, func(s spillSink) bool { return s.source != "" }) {
		text += "[source.http]\nlisten = '127.0.0.1:0'\nformat = 'record'\n"
	}
	for _, s := range r.sinks {
		if s.name == "" {
			text += "[sink]\n"
		} else {
			text += fmt.Sprintf("[[sink]]\nname = %q\n", s.name)
		}
		if s.source != "" {
			text += fmt.Sprintf("source = [%q]\n", s.source)
		}
		text += fmt.Sprintf("type = 'http'\n%s[sink.http]\nurl = '%s%s'\ncontent_type = 'application/json'\n"+
			"timeout = '30m'\n", s.extra, r.url, s.path)
	}
	weirtest.WriteFile(r.t, r.file, text)
}

func (r *spillRig) start() {
	r.t.Helper()
	r.configure()
	r.setStopping(false)
	r.Start()
}

func (r *spillRig) stop() {
	r.t.Helper()
	r.Signal(syscall.SIGTERM)
	r.setStopping(true)
	if status := r.AwaitExit(); status != 0 {
		r.t.Fatalf("weir has stopped with status %d", status)
	}
}

// try runs a command, and returns its output and exit status.
func (r *spillRig) try(line string) (string, int) {
	cmd := r.Command(strings.Fields(line)...)
	out, _ := cmd.CombinedOutput() // the status shows a failure
	return string(out), cmd.ProcessState.ExitCode()
}

// run runs a command that must have that exit status, and print all the texts.
func (r *spillRig) run(line string, status int, texts ...string) string {
	r.t.Helper()
	out, got := r.try(line)
	isMissing := func(text string) bool { return !strings.Contains(strings.Join(strings.Fields(out), " "), text) }
	if got != status || slices.ContainsFunc(texts, isMissing) {
		r.t.Errorf("weir %s: status %d, want %d and %q:\n%.3000s", line, got, status, texts, out)
	}
	return out
}

func (r *spillRig) status() (st admin.Status) {
	r.t.Helper()
	out, err := r.Command("status", "--json").Output()
	if err := cmp.Or(err, json.Unmarshal(out, &st)); err != nil {
		r.t.Fatal(err)
	}
	return st
}

func (r *spillRig) spilled() (n int64) {
	for _, s := range r.status().Sinks {
		n += s.Shards[0].SpilledRecords
	}
	return n
}

// push reports whether weir has acked all the events, to which it adds their numbers and texts.
func (r *spillRig) push(events ...spillEvent) bool {
	var lines bytes.Buffer
	for i := range events {
		n := len(r.pushed) + i
		events[i].N = n
		events[i].Text += strings.Repeat(fmt.Sprintf("order %d was shipped to customer %d. ", n*7919, n%97), 3)
		_ = json.NewEncoder(&lines).Encode(events[i]) // cannot fail
	}
	r.pushed = append(r.pushed, events...)
	cmd := r.Command("push")
	cmd.Stdin = &lines
	return cmd.Run() == nil
}

// importEvents is enough pairs of a busy and a quiet record for a spill.
const importEvents = 1100

// pairs returns n records of the busy key, each followed by one with a key of its own. Every badEvery-th of those is
// bad, unless that is 0.
func (r *spillRig) pairs(n, badEvery int) (events []spillEvent) {
	for i := range n {
		isBad := badEvery > 0 && i%badEvery == badEvery/2
		events = append(events, spillEvent{Key: busyKey}, spillEvent{Key: fmt.Sprint(len(r.pushed) + i), Bad: isBad})
	}
	return events
}

// awaitQuietKeys waits until they have passed the busy key, which only a spill allows.
func (r *spillRig) awaitQuietKeys() {
	r.t.Helper()
	quiet := slices.DeleteFunc(slices.Clone(r.pushed), func(e spillEvent) bool { return e.Key == busyKey || e.Key == "" })
	r.Await("the quiet keys", func() bool { return r.hasAnswered(gatedPath, quiet) })
}

// spillAll starts weir, and waits until n records of the busy key are all that is left, and have left the log.
func (r *spillRig) spillAll(n int) {
	r.t.Helper()
	r.start()
	if !r.push(r.pairs(n, 0)...) {
		r.t.Fatal("a push was refused")
	}
	r.awaitQuietKeys()
	r.Await("the whole spill", func() bool {
		r.showThatTheEndpointWorks()
		return !slices.ContainsFunc(r.status().Sinks, func(s admin.SinkState) bool {
			return s.BacklogRecords > 0 && s.Shards[0].SpilledRecords < int64(n)
		})
	})
	r.Await("the last quiet key", func() bool { return r.status().BacklogRecords == int64(n) })
}

// showThatTheEndpointWorks delivers a record. Without one, nothing tells a busy or stuck key from an outage.
func (r *spillRig) showThatTheEndpointWorks() {
	r.push(spillEvent{Key: fmt.Sprint("proof ", len(r.pushed))})
}

// permit lets n records of the busy key arrive.
func (r *spillRig) permit(n int) {
	r.t.Helper()
	r.change(func() { r.permits = n })
	r.Await("records of the busy key", func() bool { return !r.hasPermits() })
}

// arrival sums up what a path has accepted.
type arrival struct {
	missing    []int // the numbers of the records
	duplicates int   // of good records
	inversions int   // records of the busy key that first arrived after a later one
}

func (r *spillRig) arrivalAt(path string) (a arrival) {
	seen := map[int]bool{}
	newest := -1
	for _, event := range r.arrivals(path) {
		if event != r.pushed[event.N] {
			r.t.Errorf("%+v has arrived as %+v", r.pushed[event.N], event)
		}
		if seen[event.N] && !event.Bad {
			a.duplicates++
		}
		if event.Key == busyKey && !seen[event.N] && event.N < newest {
			a.inversions++
		}
		if event.Key == busyKey {
			newest = max(newest, event.N)
		}
		seen[event.N] = true
	}
	for n := range r.pushed {
		if !seen[n] {
			a.missing = append(a.missing, n)
		}
	}
	return a
}

func (r *spillRig) wantAllInOrder() {
	r.t.Helper()
	if a := r.arrivalAt(gatedPath); len(a.missing) > 0 || a.inversions > 0 {
		r.t.Errorf("%d of %d records are missing, and %d were out of order", len(a.missing), len(r.pushed), a.inversions)
	}
}
