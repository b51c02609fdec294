package filesource

import (
	"bytes"
	"cmp"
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

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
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
	name     string // where it is; "" if it was destroyed
	packed   bool
	lines    []string
	uncopied int // how many of the last lines were written between a copy and the truncation

	seen      int  // how many lines it had at the last scan
	followed  bool // it had the followed name at the last scan
	rotated   bool // it had another name than app.log then, though a pattern may match that too
	unwatched bool // weir has been stopped since that scan
	leftEmpty int  // how often weir was stopped when it knew the file only as an empty one
	read      bool // weir has caught up since its last line
	destroyed int  // the number of losses that had been reported when it was destroyed
	stored    int  // how many lines the oracle has found
}

// textKind says how much the files of a history have in common.
type textKind int

const (
	unique     textKind = iota // no line is written twice
	equalFiles                 // every file has the same first line, the same second line, and so on
	equalLines                 // all lines are the same
)

// world is a program that logs, a rotator, and a weir that is stopped, killed or full at any time.
type world struct {
	t     *testing.T
	rng   *rand.Rand
	trace []string
	dir   string
	set   Options
	// gentle means that no text is destroyed and no line is left half written, so time does not matter.
	gentle bool
	// scripted means that weir runs only when a test says so.
	scripted bool
	text     textKind
	// keepsOpen means that the writer has its file open between lines too.
	keepsOpen bool

	// The rotator's settings:
	byCopy, dated, create bool
	compress              int // 0 never, 1 at once, 2 one rotation later
	keep                  int
	heading               string // the first line of every file

	all       []*generation
	current   *generation
	rest      string   // of a line that is half written
	writer    *os.File // open while there is a rest
	rotations int

	weir    follower
	running bool
	full    bool
	losses  []Loss
	rereads int

	now    time.Time       // for weir and for modification times; zero if both go by the real clock
	births map[string]bool // each inode with each of its birth times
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
	if !exists(w.at(name)) {
		w.createFile(name)
	}
	if text == "" {
		return
	}
	f, err := os.OpenFile(w.at(name), os.O_APPEND|os.O_WRONLY, 0)
	w.must(err)
	defer f.Close()
	_, err = f.WriteString(text)
	w.must(err)
	w.touch(name)
}

// createFile creates a file that differs from each earlier one in its inode or its birth time. A history runs so
// fast that hours of it may pass within one tick of the file system's clock.
func (w *world) createFile(name string) {
	for {
		w.must(os.WriteFile(w.at(name), nil, 0o600))
		info, err := os.Stat(w.at(name))
		w.must(err)
		birth := fmt.Sprint(identityOf(info), info.ModTime())
		if !w.births[birth] {
			w.births[birth] = true
			w.touch(name)
			return
		}
		w.must(os.Remove(w.at(name)))
	}
}

// touch gives a file the history's time.
func (w *world) touch(name string) {
	if !w.now.IsZero() {
		w.now = w.now.Add(time.Millisecond)
		w.must(os.Chtimes(w.at(name), time.Time{}, w.now))
	}
}

func (w *world) truncate() {
	w.must(os.Truncate(w.at("app.log"), 0))
	w.touch("app.log")
}

func (w *world) nextLine(g *generation) string {
	switch w.text {
	case equalFiles:
		return fmt.Sprintf("step %d %s", len(g.lines), strings.Repeat("é", 30))
	case equalLines:
		return "still alive " + strings.Repeat("é", 30)
	}
	return fmt.Sprintf("%d/%d %s", len(w.all), len(g.lines), strings.Repeat("é", w.rng.IntN(60)))
}

// holdOpen keeps the file open while a line is half written, as a program with buffered output does.
func (w *world) holdOpen() {
	if w.writer != nil {
		w.must(w.writer.Close())
		w.writer = nil
	}
	if w.rest != "" || w.keepsOpen {
		var err error
		w.writer, err = os.OpenFile(w.at(w.current.name), os.O_WRONLY, 0)
		w.must(err)
	}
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
		line := w.nextLine(g)
		g.lines, text = append(g.lines, line), text+line+"\n"
	}
	cut := len(text)
	if n > 1 && w.rng.IntN(4) == 0 && !w.gentle {
		cut -= 1 + w.rng.IntN(4)
	}
	w.append(g.name, text[:cut])
	w.rest = text[cut:]
	w.holdOpen()
	if text != "" {
		w.note("write %d lines of generation %d", n, len(w.all))
	}
}

// rewrite saves the text of one file as another, perhaps with its modification time.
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
	isCopy := from == "app.log" && to != "new"
	if !w.dated && !isCopy { // logrotate keeps it when it compresses, and the kubelet does not
		w.must(os.Chtimes(w.at(to), time.Time{}, info.ModTime()))
	}
}

func (w *world) move(g *generation, to string) {
	w.must(os.Rename(w.at(g.name), w.at(to)))
	g.name = to
	w.maybeRun()
}

func (w *world) destroy(g *generation) {
	g.name, g.destroyed = "", len(w.losses)
}

// catchUp lets weir read all that there is. Equal lines cannot be counted unless it does so before they are
// destroyed.
func (w *world) catchUp() {
	w.full = false
	if !w.running {
		w.start()
	}
	w.run(0, true)
	w.run(6*time.Second, true)
	hasSuccessor := false
	for _, g := range slices.Backward(w.all) {
		g.read = hasSuccessor // docs/sources/files.md, "Limits": the newest file with text must not go unseen
		hasSuccessor = hasSuccessor || g.name != "" && len(g.lines) > 0
	}
}

func (w *world) pack(g *generation) {
	plain := g.name
	w.rewrite(plain, plain+".gz")
	w.maybeRun()
	w.must(os.Remove(w.at(plain)))
	g.name, g.packed = plain+".gz", true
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
			if w.text != unique && !g.read {
				w.catchUp()
			}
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
		// Only its time tells a copy that weir has read past. TestAShorterCopy has one that lost its time.
		busy := !w.gentle && !w.dated && w.text == unique && g.seen > 0
		w.rewrite("app.log", to)
		if busy && w.rng.IntN(3) == 0 {
			g.uncopied = 1
			w.write(1)
			w.run(time.Millisecond, w.rng.IntN(2) == 0)
		}
		w.maybeRun()
		w.truncate()
		g.name = to
	} else {
		w.move(g, to)
		if late := w.rng.IntN(2); !w.set.Container { // the writer has not reopened its file yet
			w.write(late)
		}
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
	default:
		if w.gentle {
			return
		}
		if w.text != unique {
			w.catchUp()
			defer w.catchUp() // docs/sources/files.md, "Limits": or the next file is taken for this one saved again
		}
		w.note("%s", []string{2: "remove", 3: "move away", 4: "truncate"}[kind])
		switch kind {
		case 2:
			w.must(os.Remove(w.at("app.log")))
		case 3:
			w.must(os.Rename(w.at("app.log"), w.at(fmt.Sprint("../away", len(w.all)))))
		case 4:
			w.truncate()
		}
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
	w.holdOpen()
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
	for _, g := range w.all {
		g.unwatched = g.unwatched || g.followed
		if g.followed && g.seen == 0 {
			g.leftEmpty++
		}
		g.followed = false
	}
}

func (w *world) run(after time.Duration, scan bool) {
	if w.running {
		w.note("run after %v, scan %v, full %v", after, scan, w.full)
		w.weir.run(after, scan)
	}
}

func (w *world) maybeRun() {
	if w.rng.IntN(4) == 0 && !w.scripted {
		w.run(time.Millisecond, w.rng.IntN(3) > 0)
	}
}

func (w *world) step() {
	switch k := w.rng.IntN(20); {
	case k < 4 && w.text != unique: // so that files have equal lengths too
		w.write(20)
	case k < 6:
		w.write(1 + w.rng.IntN(1+w.rng.IntN(40)))
	case k < 10:
		w.run(time.Duration(w.rng.IntN(700))*time.Millisecond, k < 9)
	case k < 11:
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

// newWorld draws the settings of a history.
func newWorld(t *testing.T, seed uint64) *world {
	rng := rand.New(rand.NewPCG(seed, 0))
	top, err := filepath.EvalSymlinks(t.TempDir())
	w := &world{
		t: t, rng: rng, dir: filepath.Join(top, "logs"), births: map[string]bool{},
		byCopy: rng.IntN(2) == 0, dated: rng.IntN(3) == 0, create: rng.IntN(2) == 0, compress: rng.IntN(3),
		keep:    []int{2, 3, 100}[rng.IntN(3)],
		heading: []string{"", "", "time,level\n", strings.Repeat("banner ", 50) + "\n"}[rng.IntN(4)],
		text:    []textKind{unique, unique, equalFiles, equalLines}[rng.IntN(4)],
	}
	w.must(err)
	w.must(os.Mkdir(w.dir, 0o700))
	w.must(os.Symlink(w.at("app.log"), filepath.Join(top, "link.log")))
	path := []string{"logs/app.log", "logs/*.log", "**/app.log*", "link.log"}[rng.IntN(4)]
	w.set = Options{
		Paths: []string{filepath.Join(top, path)}, State: filepath.Join(top, "state"),
		maxOpen: []int{-1, 100}[rng.IntN(2)],
	}
	w.set.Observer.Reread = func(string) { w.rereads++ }
	w.set.Observer.Lost = func(loss Loss) {
		w.losses = append(w.losses, loss)
		w.note("report: %d bytes after %d", loss.Bytes, loss.Offset)
	}
	if !hasBirthTimes(t, top) { // docs/sources/files.md, "Limits"
		w.text = unique
	}
	if *program != "" {
		w.gentle = true
		w.keep = 100
		w.weir = newDaemon(w, *program)
	} else {
		w.now = time.Now().Add(time.Hour) // ahead of the real clock, however slowly the test runs
		w.weir = &inProcess{world: w, disk: vfstest.NewDisk()}
	}
	return w
}

func hasBirthTimes(t *testing.T, dir string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		t.Fatal(err)
	}
	birth, _ := birthOf(dir, identityOf(info))
	return birth != 0
}

func TestHistories(t *testing.T) {
	t.Run("container", testContainerHistories)
	var stored, lost, again, rotations, losses, rereads int
	count := cmp.Or(*histories, testtier.Size(12, 200))
	seeds := []uint64{3, 48, 59, 83, 92, 96, 112, 117, 355, 701, 2118, 2531, 3069, 3331, 10194, 22002} // these have failed
	for i := range uint64(count) {
		seeds = append(seeds, *firstSeed+i)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := newWorld(t, seed)
			w.write(w.rng.IntN(5))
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
			w.catchUp()
			defer w.stop(stopped)
			s, l, a := w.check()
			stored, lost, again = stored+s, lost+l, again+a
			rotations, losses, rereads = rotations+w.rotations, losses+len(w.losses), rereads+w.rereads
		})
	}
	t.Logf("%d histories, %d rotations: %d lines stored, %d destroyed unread, %d stored again; %d losses and "+
		"%d doubts reported", len(seeds), rotations, stored, lost, again, losses, rereads)
}
