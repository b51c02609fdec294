package filesource

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
)

// containerRuntime writes a container's two outputs to the world's file. It splits long lines into parts, and the
// file is rotated between any two of them.
type containerRuntime struct {
	*world
	line     func(output, tag, text string) string
	partSize int
	written  int                 // lines
	printed  []string            // the records that weir must store
	queued   map[string][]string // by output, the lines of a record that are not in the file yet
}

// print begins a record: one line, or with record_start a stack trace.
func (c *containerRuntime) print(output string) {
	record := []string{fmt.Sprintf("%s %d ", output, len(c.printed))}
	if c.set.RecordStart != "" {
		record = append(record, slices.Repeat([]string{" at "}, c.rng.IntN(3))...)
	}
	for i := range record {
		for range c.rng.IntN(2) * c.rng.IntN(c.partSize/2) {
			record[i] += fmt.Sprintf("<%d>\r", c.rng.IntN(100))
		}
		record[i] += "."
		c.queued[output] = append(c.queued[output], inParts(c.line, output, record[i], c.partSize)...)
	}
	c.printed = append(c.printed, strings.Join(record, "\n"))
}

// writeLine writes the next line of an output. The lines are in no generation, since a rotation needs none.
func (c *containerRuntime) writeLine(output string) {
	if len(c.queued[output]) == 0 {
		c.print(output)
	}
	c.write(0)
	c.written++
	// Its time makes each line unique. Files with equal text are the subject of the other histories.
	c.append("app.log", strings.Replace(c.queued[output][0], "2026", fmt.Sprint(3000+c.written), 1))
	c.note("write %.90q", c.queued[output][0])
	c.queued[output] = c.queued[output][1:]
}

// endRecords writes the rest of the records that have begun.
func (c *containerRuntime) endRecords() {
	for _, output := range []string{"stdout", "stderr"} {
		for len(c.queued[output]) > 0 {
			c.writeLine(output)
		}
	}
}

func (c *containerRuntime) step() {
	switch k := c.rng.IntN(20); {
	case k < 8:
		for range 1 + c.rng.IntN(4) {
			c.writeLine([]string{"stdout", "stderr"}[c.rng.IntN(2)])
		}
	case k < 12:
		c.run(time.Millisecond, k < 11)
	case k < 13:
		if c.set.RecordStart != "" { // a pause ends a record of several lines
			c.endRecords()
		}
		c.write(0)
		c.run(0, true)
		c.run(3*time.Second, true)
	case k < 15:
		c.writeLine("stdout") // only a file with text is rotated
		c.rotate()
	case k < 16:
		c.full = !c.full
	case c.running:
		c.stop([]ending{stopped, killed, powerCut}[c.rng.IntN(3)])
	default:
		c.start()
	}
}

// testContainerHistories wants each record whole and once, and no cut.
func testContainerHistories(t *testing.T) {
	if *program != "" {
		t.Skip("a record's pauses need the history's clock")
	}
	records, rotations := 0, 0
	count := cmp.Or(*histories, testtier.Size(12, 200))
	seeds := []uint64{64, 84, 543, 733} // these have failed
	for i := range uint64(count) {
		seeds = append(seeds, *firstSeed+i)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := newContainerRuntime(t, seed)
			c.write(0)
			c.start()
			c.run(0, true)
			for range 60 {
				c.step()
			}
			c.endRecords()
			c.catchUp()
			defer c.stop(stopped)
			copies := c.weir.finish()
			for _, record := range c.printed {
				if copies[record] != 1 {
					c.fail("%.60q is stored %d times; %v; %d rereads", record, copies[record], c.losses, c.rereads)
				}
			}
			// docs/sources/files.md, "Limits": an empty file that is replaced may be reported.
			hadText := func(l Loss) bool { return l.Offset+l.Bytes > 0 }
			if len(copies) != len(c.printed) || slices.ContainsFunc(c.losses, hadText) || c.rereads > 0 {
				c.fail("%d records for %d; %v; %d rereads", len(copies), len(c.printed), c.losses, c.rereads)
			}
			records += len(c.printed)
			rotations += c.rotations
		})
	}
	t.Logf("%d histories, %d rotations: %d records", len(seeds), rotations, records)
}

func newContainerRuntime(t *testing.T, seed uint64) *containerRuntime {
	w := newWorld(t, seed)
	c := &containerRuntime{world: w, line: criLine, partSize: 20 + w.rng.IntN(20), queued: map[string][]string{}}
	if !w.dated {
		c.line = dockerLine
	}
	w.byCopy = false
	w.gentle = true
	w.text = unique
	w.keep = 100
	w.set.Container = true
	w.set.RecordStart = []string{"", `^\S`}[w.rng.IntN(2)]
	w.set.Observer.Cut = func(string) { w.fail("a line is cut") }
	// A runtime keeps its file open. Time passes here with open parts, so the file must not look closed.
	w.keepsOpen = true
	t.Cleanup(func() { w.writer.Close() })
	return c
}
