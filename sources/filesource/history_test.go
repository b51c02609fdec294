package filesource

import (
	"bytes"
	"compress/gzip"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/testtier"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
)

var (
	histories = flag.Int("histories", 0, "how many histories TestHistories draws")
	firstSeed = flag.Uint64("seed", 0, "the seed of the first")
	program   = flag.String("weir", "", "draw the histories for this binary, in real time")
)

// follower is what reads the world's files.
type follower interface {
	start()
	stop(ending)
	// run lets it work, after some time has passed. It scans unless scan is false, as after an event.
	run(after time.Duration, scan bool)
	// finish lets it catch up, and returns how often it has stored each line.
	finish() map[string]int
}

type ending string

const (
	stopped  ending = "stop"
	killed   ending = "kill"
	powerCut ending = "power cut"
)

// generation is what a writer put into its file between two rotations.
type generation struct {
	name      string // where it is; "" if it was destroyed
	lines     []string
	seen      bool // a scan has run while it existed
	replaced  bool // its file is a new one that no scan has seen, and only the first known lines were in the old
	known     int
	destroyed int // the number of losses that had been reported by then
}

// world is a program that logs, a rotator, and a weir that is stopped, killed or full at any time.
type world struct {
	t     *testing.T
	rng   *rand.Rand
	trace []string
	dir   string
	set   Options
	// gentle means that no text is destroyed and no line is left half written, so time does not matter.
	gentle bool

	// The rotator's settings:
	byCopy, dated, create bool
	compress              int // 0 never, 1 at once, 2 one rotation later
	keep                  int
	heading               string // the first line of every file

	all       []*generation
	current   *generation
	rest      string // of a line that is half written
	rotations int

	weir    follower
	running bool
	full    bool
	losses  int
	// sawEmpty means that a scan saw an empty file, which nothing identifies once it has another inode.
	sawEmpty bool
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *world) at(name string) string { return filepath.Join(w.dir, name) }

func (w *world) append(name, text string) {
	f, err := os.OpenFile(w.at(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	w.must(err)
	defer f.Close()
	_, err = f.WriteString(text)
	w.must(err)
}

// write appends lines, perhaps with half of one more. The first ones are the heading.
func (w *world) write(n int) {
	if w.current == nil {
		w.current = &generation{name: "app.log"}
		w.all = append(w.all, w.current)
	}
	g, text := w.current, w.rest
	if len(g.lines) == 0 && n > 0 {
		text += w.heading
	}
	for range n {
		line := fmt.Sprintf("%d/%d %s", len(w.all), len(g.lines), strings.Repeat("é", w.rng.IntN(60)))
		g.lines, text = append(g.lines, line), text+line+"\n"
	}
	cut := len(text)
	if n > 1 && w.rng.IntN(4) == 0 && !w.gentle {
		cut -= 1 + w.rng.IntN(4)
	}
	w.append(g.name, text[:cut])
	w.rest = text[cut:]
	if text != "" {
		w.note("write %d lines of generation %d", n, len(w.all))
	}
}

// rewrite saves the text of one file as another, with its modification time.
func (w *world) rewrite(from, to string) {
	text, err := os.ReadFile(w.at(from))
	w.must(err)
	info, err := os.Stat(w.at(from))
	w.must(err)
	if strings.HasSuffix(to, ".gz") {
		var packed bytes.Buffer
		z, _ := gzip.NewWriterLevel(&packed, gzip.HuffmanOnly)
		z.Write(text)
		z.Close()
		text = packed.Bytes()
	}
	cut := w.rng.IntN(3) * len(text) / 3 // a scan may see it empty, or partly written
	w.append(to, string(text[:cut]))
	w.maybeRun()
	w.append(to, string(text[cut:]))
	if !w.dated { // logrotate keeps it, and the kubelet does not
		w.must(os.Chtimes(w.at(to), time.Time{}, info.ModTime()))
	}
}

func (w *world) move(g *generation, to string) {
	w.must(os.Rename(w.at(g.name), w.at(to)))
	g.name = to
	w.maybeRun()
}

func (w *world) destroy(g *generation) {
	g.name, g.destroyed = "", w.losses
}

func (w *world) pack(g *generation) {
	plain := g.name
	w.rewrite(plain, plain+".gz")
	w.maybeRun()
	w.must(os.Remove(w.at(plain)))
	g.name = plain + ".gz"
}

// rotate does what logrotate and the kubelet do, with weir running between any two steps.
func (w *world) rotate() {
	if w.current == nil {
		return
	}
	w.write(0)
	w.note("rotate")
	old := slices.DeleteFunc(slices.Clone(w.all), func(g *generation) bool { return g.name == "" || g == w.current })
	for i, g := range old {
		if i == len(old)-1 && w.compress == 2 && !strings.HasSuffix(g.name, ".gz") {
			w.pack(g)
		}
		if n := len(old) - i + 1; n > w.keep {
			w.must(os.Remove(w.at(g.name)))
			w.destroy(g)
		} else if to := fmt.Sprint("app.log.", n); !w.dated {
			w.move(g, to+strings.TrimLeft(strings.TrimPrefix(g.name, "app.log."), "0123456789"))
		}
	}
	w.rotations++
	g, to := w.current, "app.log.1"
	if w.dated {
		to = fmt.Sprintf("app.log.20260101-%06d", w.rotations)
	}
	if w.byCopy {
		w.rewrite("app.log", to)
		w.maybeRun()
		w.must(os.Truncate(w.at("app.log"), 0))
		g.name = to
	} else {
		w.move(g, to)
		w.write(w.rng.IntN(2)) // the writer has not reopened its file yet
	}
	if w.current = nil; w.create || w.byCopy {
		w.write(0)
	}
	if w.maybeRun(); w.compress == 1 {
		w.pack(g)
	}
}

// disturb does something else to the current file.
func (w *world) disturb() {
	if w.current == nil {
		return
	}
	w.write(0)
	switch kind := w.rng.IntN(5); kind {
	case 0, 1:
		w.note("replace")
		w.rewrite("app.log", ".app.log.swp")
		w.must(os.Rename(w.at(".app.log.swp"), w.at("app.log")))
		if g := w.current; !g.replaced {
			g.replaced, g.known = true, len(g.lines)
		}
	default:
		if w.gentle || w.heading != "" && len(w.current.lines) < 2 {
			return // docs/files.md, "Limits"
		}
		w.note("%s", []string{2: "remove", 3: "move away", 4: "truncate"}[kind])
		w.must([]func() error{
			2: func() error { return os.Remove(w.at("app.log")) },
			3: func() error { return os.Rename(w.at("app.log"), w.at(fmt.Sprint("../away", len(w.all)))) },
			4: func() error { return os.Truncate(w.at("app.log"), 0) },
		}[kind]())
		w.destroy(w.current)
		if w.current = nil; kind == 4 {
			w.write(0)
		}
	}
}

// renumber gives every file another inode, as a restore or a new device number does.
func (w *world) renumber() {
	w.note("renumber")
	for _, g := range w.all {
		if g.name != "" {
			w.rewrite(g.name, "new")
			w.must(os.Rename(w.at("new"), w.at(g.name)))
		}
	}
}

func (w *world) start() {
	w.note("start")
	w.weir.start()
	w.running = true
}

func (w *world) stop(how ending) {
	w.note("%s", how)
	w.weir.stop(how)
	w.running = false
}

func (w *world) run(after time.Duration, scan bool) {
	if w.running {
		w.note("run after %v, scan %v, full %v", after, scan, w.full)
		w.weir.run(after, scan)
	}
}

func (w *world) maybeRun() {
	if w.rng.IntN(4) == 0 {
		w.run(time.Millisecond, w.rng.IntN(3) > 0)
	}
}

func (w *world) step() {
	switch k := w.rng.IntN(20); {
	case k < 6:
		w.write(1 + w.rng.IntN(1+w.rng.IntN(40)))
	case k < 10:
		w.run(time.Duration(w.rng.IntN(700))*time.Millisecond, k < 9)
	case k < 11:
		w.write(0) // or the pause would cut the line
		w.run(0, true)
		w.run(time.Duration(w.rng.IntN(150))*time.Second, true)
	case k < 14:
		w.rotate()
	case k < 15:
		w.disturb()
	case k < 16:
		w.full = !w.full
	case w.running:
		w.stop([]ending{stopped, killed, powerCut}[w.rng.IntN(3)])
	case k < 17:
		w.renumber()
	default:
		w.start()
	}
	if w.rest != "" && w.rng.IntN(2) == 0 || len(w.trace)%5 == 0 && w.current != nil {
		w.write(0)
	}
}

// check is the oracle: every line is stored once, or its file was destroyed and a loss was reported.
func (w *world) check() (stored, lost int) {
	copies := w.weir.finish()
	fail := func(format string, args ...any) {
		w.t.Fatalf(
			"%s\n%q, copy %v, dated %v, compress %d, keep %d, heading %d, open %d\n%s",
			fmt.Sprintf(format, args...),
			w.set.Paths,
			w.byCopy,
			w.dated,
			w.compress,
			w.keep,
			len(w.heading),
			w.set.maxOpen,
			strings.Join(w.trace, "\n"),
		)
	}
	for _, g := range w.all {
		for i, line := range g.lines {
			switch n := copies[line]; {
			case n == 1:
				stored++
			case n > 1 || g.name != "":
				fail("%.12q of %q is stored %d times", line, g.name, n)
			case g.seen && (!g.replaced || i < g.known) && w.losses == g.destroyed: // docs/files.md, "Limits"
				fail("%.12q is lost in silence", line)
			default:
				lost++
			}
			delete(copies, line)
		}
	}
	if heading := strings.TrimSuffix(w.heading, "\n"); copies[heading] <= len(w.all) {
		delete(copies, heading)
	}
	for line := range copies {
		fail("%.40q was never written to the followed file", line)
	}
	if w.losses > 0 && !w.sawEmpty && !slices.ContainsFunc(w.all, func(g *generation) bool { return g.name == "" }) {
		fail("%d losses are reported, but no file was destroyed", w.losses)
	}
	return stored, lost
}

func TestHistories(t *testing.T) {
	var stored, lost, rotations, losses int
	count := testtier.Size(25, 200)
	if *histories > 0 {
		count = *histories
	}
	seeds := []uint64{1785, 2302, 4064, 11282, 12386, 12577, 14013, 33115} // these have failed
	for i := range uint64(count) {
		seeds = append(seeds, *firstSeed+i)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			top, err := filepath.EvalSymlinks(t.TempDir())
			w := &world{
				t: t, rng: rng, dir: filepath.Join(top, "logs"),
				byCopy: rng.IntN(2) == 0, dated: rng.IntN(3) == 0, create: rng.IntN(2) == 0, compress: rng.IntN(3),
				keep:    []int{2, 3, 100}[rng.IntN(3)],
				heading: []string{"", "", "time,level\n", strings.Repeat("banner ", 50) + "\n"}[rng.IntN(4)],
			}
			w.must(err)
			w.must(os.Mkdir(w.dir, 0o700))
			w.must(os.Symlink(w.at("app.log"), filepath.Join(top, "link.log")))
			path := []string{"logs/app.log", "logs/*.log", "**/app.log*", "link.log"}[rng.IntN(4)]
			w.set = Options{
				Paths: []string{filepath.Join(top, path)}, State: filepath.Join(top, "state"),
				maxOpen: []int{-1, 100}[rng.IntN(2)], Observer: Observer{Lost: func(Loss) { w.losses++ }},
			}
			w.weir = &inProcess{world: w, disk: vfstest.NewDisk(), now: time.Now()}
			if *program != "" {
				w.weir, w.gentle, w.keep = newDaemon(w, *program), true, 100
			}
			w.write(rng.IntN(5))
			w.start()
			w.run(0, true)
			for _, name := range []string{"app-keys.txt", "app.pos", "app.log.2026.zip", "app-2.old"} {
				w.append(name, "private\n")
			}
			for range 60 {
				w.step()
			}
			if w.current != nil {
				w.write(0)
			}
			if w.full = false; !w.running {
				w.start()
			}
			defer w.stop(stopped)
			s, l := w.check()
			stored, lost, rotations, losses = stored+s, lost+l, rotations+w.rotations, losses+w.losses
		})
	}
	t.Logf(
		"%d histories, %d rotations: %d lines stored once, %d destroyed unread, %d losses reported",
		len(seeds),
		rotations,
		stored,
		lost,
		losses,
	)
}

// An empty text is the start of every file, but no copy that would explain a truncation.
func TestAnEmptyCompressedRotationHidesNoLoss(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	w := &world{t: t, rng: rand.New(rand.NewPCG(1, 0)), dir: filepath.Join(top, "logs"), gentle: true}
	w.must(err)
	w.must(os.Mkdir(w.dir, 0o700))
	w.set = Options{
		Paths: []string{w.at("app.log")}, State: filepath.Join(top, "state"), maxOpen: 100,
		Observer: Observer{Lost: func(Loss) { w.losses++ }},
	}
	w.weir = &inProcess{world: w, disk: vfstest.NewDisk(), now: time.Now()}
	w.write(30)
	w.start()
	defer w.stop(stopped)
	w.run(0, true)
	var empty bytes.Buffer
	w.must(gzip.NewWriter(&empty).Close())
	w.append("app.log.1.gz", empty.String())
	w.run(time.Second, true)
	w.write(5)
	w.must(os.Truncate(w.at("app.log"), 0))
	w.destroy(w.current)
	if _, lost := w.check(); lost != 5 {
		t.Errorf("%d lines are lost, want the 5 unread ones", lost)
	}
}
