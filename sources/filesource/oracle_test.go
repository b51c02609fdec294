package filesource

import (
	"fmt"
	"slices"
	"strings"
)

func (w *world) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%q, text %d, copy %v, dated %v, compress %d, keep %d, heading %d, open %d\n%s",
		fmt.Sprintf(format, args...), w.set.Paths, w.text, w.byCopy, w.dated, w.compress, w.keep, len(w.heading),
		w.set.maxOpen, strings.Join(w.trace, "\n"))
}

// check is the oracle. It returns how many lines are stored, lost with their file, and stored again.
func (w *world) check() (stored, lost, again int) {
	copies := w.weir.finish()
	if w.text == unique {
		stored, lost = w.checkUnique(copies)
	} else {
		stored, again = w.checkEqual(copies)
	}
	if heading := strings.TrimSuffix(w.heading, "\n"); copies[heading] <= len(w.all)+w.rereads {
		delete(copies, heading)
	}
	for line := range copies {
		w.fail("%.40q was never written to the followed file", line)
	}
	w.checkReports()
	return stored, lost, again
}

// checkUnique wants each line once, unless it was destroyed with the end of its file. It takes them out of copies.
func (w *world) checkUnique(copies map[string]int) (stored, lost int) {
	for _, g := range w.all {
		for i, line := range g.lines {
			switch n := copies[line]; {
			case n == 1 && g.stored == i:
				g.stored++
				stored++
			case n == 0 && (g.name == "" || i >= len(g.lines)-g.uncopied):
				lost++
			default:
				w.fail("%.12q of %q is stored %d times, after %d earlier lines", line, g.name, n, g.stored)
			}
			delete(copies, line)
		}
	}
	if w.rereads > 0 && w.heading == "" {
		w.fail("%d files are in doubt, although no two have a line in common", w.rereads)
	}
	return stored, lost
}

// checkEqual wants each line as often as it was written. Each file that is said to be read again may add its lines.
func (w *world) checkEqual(copies map[string]int) (stored, again int) {
	written, longest := map[string]int{}, 0
	for _, g := range w.all {
		g.stored = len(g.lines)
		longest = max(longest, len(g.lines))
		for _, line := range g.lines {
			written[line]++
		}
	}
	for line, n := range written {
		if copies[line] < n {
			w.fail("%.12q was written %d times, and is stored %d times", line, n, copies[line])
		}
		stored += n
		again += copies[line] - n
		delete(copies, line)
	}
	if again > w.rereads*longest {
		w.fail("%d lines are stored again, and %d files are said to be", again, w.rereads)
	}
	return stored, again
}

// checkReports wants a file of its own for each report of a loss, and a report of its own for each file that
// needs one.
func (w *world) checkReports() {
	var causes []func(report int) bool
	for _, g := range w.all {
		causes = append(causes, func(report int) bool { return w.explains(report, g) })
		if g.uncopied > 0 {
			copied, all := w.bytesOf(g, len(g.lines)-g.uncopied), w.bytesOf(g, len(g.lines))
			causes = append(causes, func(report int) bool {
				loss := w.losses[report]
				return g.stored < len(g.lines) && loss.Offset == copied && loss.Bytes == all-copied
			})
		}
		for range g.leftEmpty { // docs/sources/files.md, "Limits": nothing identifies an empty file with another inode
			causes = append(causes, func(report int) bool { return w.losses[report].Offset+w.losses[report].Bytes == 0 })
		}
	}
	if i := unmatched(len(w.losses), len(causes), func(report, cause int) bool { return causes[cause](report) }); i >= 0 {
		w.fail("no file explains report %d: %v", i, w.losses[i])
	}
	owed := slices.DeleteFunc(slices.Clone(w.all), func(g *generation) bool { return !g.needsReport() })
	reports := func(file, report int) bool { return w.explains(report, owed[file]) }
	if i := unmatched(len(owed), len(w.losses), reports); i >= 0 {
		w.fail("%.12q is lost in silence; the reports are %v", owed[i].lines[owed[i].stored], w.losses)
	}
}

// needsReport is true if weir saw lines that are lost, or followed the file and was not there to see them.
// docs/sources/files.md, "Limits", leaves out text that is added to a rotation meanwhile.
func (g *generation) needsReport() bool {
	missedTheEnd := g.name == "" && g.unwatched && !g.rotated && g.seen > 0
	return g.stored < g.seen || g.stored < len(g.lines) && missedTheEnd
}

// explains reports whether a report is true of g.
func (w *world) explains(report int, g *generation) bool {
	loss := w.losses[report]
	if g.name != "" || report < g.destroyed {
		return false
	}
	couldNotKnow := g.unwatched && loss.Bytes == 0
	if g.stored == len(g.lines) && !couldNotKnow {
		return false
	}
	startsRight := loss.Offset == w.bytesOf(g, g.stored)
	return startsRight && (g.packed || loss.Offset+loss.Bytes <= w.bytesOf(g, len(g.lines)))
}

// bytesOf returns the offset after the first n lines of g.
func (w *world) bytesOf(g *generation, n int) int64 {
	if n == 0 {
		return 0
	}
	return int64(len(w.heading) + len(strings.Join(g.lines[:n], "\n")) + 1)
}

// unmatched gives each of n items a partner of its own that fits, and returns one for which there is none, or -1.
func unmatched(n, partners int, fits func(item, partner int) bool) int {
	itemOf := map[int]int{}
	var assign func(item int, tried []bool) bool
	assign = func(item int, tried []bool) bool {
		for partner := range partners {
			if tried[partner] || !fits(item, partner) {
				continue
			}
			tried[partner] = true
			other, taken := itemOf[partner]
			if !taken || assign(other, tried) {
				itemOf[partner] = item
				return true
			}
		}
		return false
	}
	for item := range n {
		if !assign(item, make([]bool, partners)) {
			return item
		}
	}
	return -1
}
