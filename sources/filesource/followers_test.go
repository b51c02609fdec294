package filesource

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

// inProcess is a Source and its log, stepped by the history in virtual time.
type inProcess struct {
	*world
	starts int
	disk   *vfstest.Disk
	faults *vfstest.Injector
	log    *wab.Log
	source *Source
}

func (p *inProcess) start() {
	var err error
	p.faults = vfstest.NewInjector(p.disk)
	admit := func(int64) bool { return !p.full }
	p.log, err = wab.Open("", wab.Options{FS: p.faults, SegmentBytes: 64 << 10, Admit: admit})
	p.must(err)
	// At each start the paths move to another input. Sometimes a later one has them too.
	all := []Input{{Options: p.set}, {Options: p.set}}
	all[p.starts%2].Options.Paths = []string{p.at("other.txt")}
	if p.starts%3 == 0 {
		all = append(all, Input{Options: p.set})
	}
	for i := range all {
		all[i].Name, all[i].Log = fmt.Sprint(p.starts, i), p.log.Shards()[0]
	}
	p.starts++
	p.source, err = NewShared(all...)
	p.must(err)
}

func (p *inProcess) stop(how ending) {
	switch how {
	case killed:
		p.disk = p.disk.Kill()
	case powerCut:
		p.disk = p.disk.Crash(vfstest.Choice{Keep: vfstest.KeepSome, Seed: p.rng.Uint64()})
	}
	p.source.stop() // after a crash, it only closes the files
	p.log.Close()
}

func (p *inProcess) run(after time.Duration, scan bool) {
	if p.now = p.now.Add(after); scan || p.source.lastScan.IsZero() {
		p.source.lastScan = time.Time{}
		for _, g := range p.all {
			g.followed = false
			if g.name != "" {
				g.seen = max(g.seen, len(g.lines)-g.uncopied)
				daily := p.dated && strings.HasSuffix(p.set.Paths[0], "*") && !exists(p.at("app.log"))
				g.followed, g.unwatched = g.name == "app.log" || daily, false
				g.rotated = g.name != "app.log"
			}
		}
	} else if p.source.lastScan = p.now; p.source.byName[p.at("app.log")] != nil {
		p.source.activate(p.source.byName[p.at("app.log")])
		if g := p.current; g != nil && g.name == "app.log" {
			g.followed = true
		}
	}
	for busy := true; busy; {
		busy, _ = p.source.round(p.t.Context(), p.now)
	}
	for _, st := range p.source.streams {
		p.trace[len(p.trace)-1] += fmt.Sprintf(" [%.3s %s state %d, %d of %d, held %v]", st.ID, filepath.Base(st.Name),
			st.State, st.Offset, st.Size, st.holder != nil)
	}
}

func (p *inProcess) finish() map[string]int {
	for range 3 {
		p.world.run(6*time.Second, true)
	}
	r := p.log.Shards()[0].NewReader(wab.Position{})
	defer r.Close()
	records, err := r.Next(nil, 1<<20, 1<<30, wab.Position{})
	p.must(err)
	copies := map[string]int{}
	for _, rec := range records {
		copies[string(rec.Payload)]++
	}
	return copies
}

// daemon is a weir binary of any release, which delivers to a file. It reads beside the history, so a
// seed does not fix what it sees. Its log is never full, and a power cut is a kill.
type daemon struct {
	*world
	process *launchtest.Weir
	own     string // holds its configuration, its output and the markers
	markers int
	runs    []*launchtest.Process
}

func newDaemon(w *world, program string) *daemon {
	d := &daemon{world: w, own: w.t.TempDir()}
	config := filepath.Join(d.own, "weir.toml")
	w.must(os.WriteFile(config, fmt.Appendf(nil, "[source.file]\npaths = [%q, %q]\n",
		w.set.Paths[0], filepath.Join(d.own, "*.marker")), 0o600))
	d.process = launchtest.NewWeir(w.t, filepath.Join(w.t.TempDir(), "data"),
		"WEIR_SINK_FILE_PATH="+filepath.Join(d.own, "out"), "WEIR_SINK_FILE_FORMAT=lines")
	d.process.Program, d.process.Args = program, []string{"--config", config}
	return d
}

func (d *daemon) start() {
	d.process.Start()
	d.runs = append(d.runs, d.process.Process)
}

func (d *daemon) stop(how ending) {
	if how == stopped {
		d.process.Stop()
	} else {
		d.process.Kill()
	}
}

// run waits for the line of a new file, which only a scan can find.
func (d *daemon) run(_ time.Duration, scan bool) {
	if !scan {
		return
	}
	d.markers++
	line := fmt.Sprintf("marker %d\n", d.markers)
	d.must(os.WriteFile(filepath.Join(d.own, fmt.Sprintf("m%dm.marker", d.markers)), []byte(line), 0o600))
	launchtest.Until(d.t, line, func() bool { return strings.Contains(d.delivered(), line) })
}

func (d *daemon) delivered() string {
	text, _ := os.ReadFile(filepath.Join(d.own, "out")) // it may not exist yet
	return string(text)
}

// finish gives the daemon up to 30 scans for the missing lines, and two more to repeat itself.
func (d *daemon) finish() map[string]int {
	copies := map[string]int{}
	for scans, whole := 0, 0; scans < 30 && whole < 3; scans++ {
		d.run(0, true)
		clear(copies)
		for line := range strings.Lines(d.delivered()) {
			if !strings.HasPrefix(line, "marker ") {
				copies[strings.TrimSuffix(line, "\n")]++
			}
		}
		whole++
		for _, g := range d.all {
			if len(g.lines) > 0 && copies[g.lines[len(g.lines)-1]] == 0 {
				whole = 0
			}
		}
	}
	for _, run := range d.runs {
		d.rereads += strings.Count(run.Log.String(), "it may be a copy of stored lines")
	}
	return copies
}
