package filesink

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// numbered returns records [from, to). Their payloads repeat, so only their places tell them apart.
func numbered(from, to int) (b sinks.Batch) {
	for i := from; i < to; i++ {
		b.Records = append(b.Records, record.Record{
			Coordinate: record.Coordinate{Segment: fmt.Sprint("segment ", i/25), Index: uint64(i%25 + 1)},
			Payload:    []byte(lineOf(i / 2)),
		})
	}
	return b
}

// linesOn counts the lines in the output and its rotated files.
func linesOn(t *testing.T, disk *vfstest.Disk) map[string]int {
	count := map[string]int{}
	for _, name := range disk.Names() {
		if strings.HasPrefix(name, "out") && !strings.Contains(name, "torn") {
			data, err := disk.Bytes(name)
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(data)) {
				count[strings.TrimSuffix(line, "\n")]++
			}
		}
	}
	return count
}

// Each life resends from a cursor that lags, in other batches, and ends at a random operation.
func TestEachRecordIsWrittenOnceAcrossCrashes(t *testing.T) {
	const records = 80
	for seed := range uint64(testtier.Size(100, 1000)) {
		rng := rand.New(rand.NewPCG(seed, 0))
		disk, failing := vfstest.NewDisk(), seed%5 == 4
		for cursor := 0; cursor < records; {
			in := vfstest.NewInjector(disk)
			in.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: 1 + rng.IntN(60), Crash: true})
			if failing {
				in.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: 1 + rng.IntN(40), Err: syscall.ENOSPC})
			}
			s, err := New(Options{FS: in, journalFS: in, Path: "out", Format: FormatLines, RotateBytes: 9000})
			for at := max(0, cursor-rng.IntN(20)); err == nil && at < records; {
				to := min(records, at+1+rng.IntN(8))
				if s.Deliver(t.Context(), numbered(at, to))[0].Verdict != sinks.Delivered {
					break
				}
				at, cursor = to, max(cursor, to)
			}
			if err == nil {
				s.Close()
			}
			if rng.IntN(2) == 0 {
				disk = disk.Kill()
			} else {
				disk = disk.Crash(vfstest.Choice{Keep: vfstest.KeepSome, Seed: rng.Uint64(), Garbage: seed%2 == 0})
			}
		}
		got := linesOn(t, disk)
		for i := range records / 2 {
			if n := got[lineOf(i)]; n < 2 || n > 2 && !failing {
				t.Fatalf("seed %d: line %d is there %d times, want 2: %v", seed, i, n, disk.Names())
			}
		}
		if len(got) != records/2 && !failing {
			t.Fatalf("seed %d: %d different lines", seed, len(got))
		}
	}
}

func TestRemovedOutputIsWrittenAgain(t *testing.T) {
	disk := vfstest.NewDisk()
	for range 2 {
		s, err := New(Options{FS: disk, journalFS: disk, Path: "out", Format: FormatLines})
		if err != nil {
			t.Fatal(err)
		}
		s.Deliver(t.Context(), numbered(0, 2))
		s.Close()
		if got := linesOn(t, disk)[lineOf(0)]; got != 2 {
			t.Fatalf("%d lines", got)
		}
		if err := disk.Remove("out"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWrittenSetIsBounded(t *testing.T) {
	var w written
	for i := range uint64(3 * maxSpans) {
		w.add(span{fmt.Sprint(i / 1000), 2 * i, 2 * i})
	}
	newest := uint64(3*maxSpans - 1)
	if len(w.all()) != maxSpans || w.overlaps(span{"0", 0, 9}) ||
		!w.overlaps(span{fmt.Sprint(newest / 1000), 2 * newest, 2 * newest}) {
		t.Errorf("%d spans", len(w.all()))
	}
}

// testdata/v1 has the files of a sink that was killed after the first of two announced lines.
func TestGoldenJournal(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/v1")); err != nil {
		t.Fatal(err)
	}
	opts := Options{Path: dir + "/out", Format: FormatLines}
	opts.SetDataFolder(dir)
	s, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	s.Deliver(t.Context(), numbered(0, 4))
	s.Close()
	got, _ := os.ReadFile(dir + "/out")
	if want := strings.Repeat(lineOf(0)+"\n", 2) + strings.Repeat(lineOf(1)+"\n", 2); string(got) != want {
		t.Errorf("%d lines", strings.Count(string(got), "\n"))
	}
}

// At a hub, the segments of many edges are in use at once.
func TestTheOldestSegmentKeepsItsLatestRecords(t *testing.T) {
	var w written
	for i := range uint64(2 * maxSpans) {
		w.add(span{"steady", i + 1, i + 1}, span{"scattered", 2 * i, 2 * i})
		if i == maxSpans/2 { // a restart
			stored := w.all()
			w = written{}
			w.add(stored...)
		}
		if !w.overlaps(span{"steady", i + 1, i + 1}) {
			t.Fatalf("record %d is forgotten at once", i+1)
		}
	}
}

func TestARepeatWithinABatchIsSkipped(t *testing.T) {
	lines, _ := new(journal).fresh([]byte("1\n2\n2\n3\n"), []span{{"s", 1, 2}, {"s", 2, 3}}, new(written))
	if string(lines) != "1\n2\n3\n" {
		t.Errorf("%q", lines)
	}
}
