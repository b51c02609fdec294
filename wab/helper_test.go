package wab_test

import (
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // most tests have no observer
	if dir := os.Getenv(openDirEnv); dir != "" {
		if err := openChild(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	// A fixed seed keeps ordinary runs reproducible. make crash explores more programs.
	if err := flag.Set("rapid.seed", "1"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	goleak.VerifyTestMain(m)
}

// stride is the distance between the operations that a fault loop tests.
func stride() int { return testtier.Size(11, 1) }

// open opens a log with small segments.
func open(t *testing.T, fsys vfs.FS) *wab.Log {
	t.Helper()
	opts := crashOptions()
	opts.FS = fsys
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	t.Cleanup(func() { log.Close() }) // in case the test does not close it
	return log
}

// rig opens a single-shard log on a new disk with fault injection, and waits until it is idle. Call
// it inside a synctest bubble.
func rig(t *testing.T) (*vfstest.Disk, *vfstest.Injector, *wab.Log, *Ledger, *wab.Shard) {
	t.Helper()
	disk := vfstest.NewDisk()
	inj := vfstest.NewInjector(disk)
	log := open(t, inj)
	synctest.Wait()
	return disk, inj, log, NewLedger(), log.Shards()[0]
}

func closeLog(t *testing.T, log *wab.Log) {
	t.Helper()
	if err := log.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
}

func mustPush(t *testing.T, l *Ledger, s *wab.Shard, d record.Durability, sizes ...int) {
	t.Helper()
	var batch [][]byte
	for _, n := range sizes {
		batch = append(batch, l.Payload(n))
	}
	if err := l.Push(s, d, batch...); err != nil {
		t.Fatalf("push: %v", err)
	}
}

// advance moves the bubble's clock forward by d, and waits for the background work to finish.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// drain reads and confirms all committed records.
func drain(t *testing.T, l *Ledger, s *wab.Shard) []record.Record {
	t.Helper()
	from, _ := s.Cursor()
	r := s.NewReader(from)
	read, err := r.Next(nil, 1<<20, 1<<30, wab.Position{})
	if err != nil {
		t.Fatalf("Next: %v", err)
	}
	l.Confirm(read)
	s.Confirm(r.Position(), nil)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	return read
}

// files returns the paths in dir that end in suffix.
func files(t *testing.T, disk *vfstest.Disk, dir, suffix string) (names []string) {
	t.Helper()
	for _, name := range disk.Names() {
		if path.Dir(name) == dir && strings.HasSuffix(name, suffix) {
			names = append(names, name)
		}
	}
	return names
}

func segments(t *testing.T, disk *vfstest.Disk) []string {
	t.Helper()
	return append(files(t, disk, "shard_00", ".wab.sealed"), files(t, disk, "shard_00", ".wab")...)
}

// sealedLog returns a disk with n sealed segments of 10 records each, and its ledger.
func sealedLog(t *testing.T, n int) (*vfstest.Disk, *Ledger) {
	t.Helper()
	disk, l := vfstest.NewDisk(), NewLedger()
	for range n {
		log := open(t, disk)
		for range 5 {
			mustPush(t, l, log.Shards()[0], record.Durable, 100, 1500)
		}
		closeLog(t, log)
	}
	return disk, l
}

// activeLog adds an unsealed segment, and returns the image of a power cut just after the last ack.
func activeLog(t *testing.T, disk *vfstest.Disk, l *Ledger, groups int) *vfstest.Disk {
	t.Helper()
	log := open(t, disk)
	for range groups {
		mustPush(t, l, log.Shards()[0], record.Durable, 100, 1500, 30)
	}
	image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	closeLog(t, log)
	return image
}

// reopened is the result of reopen.
type reopened struct {
	read    []record.Record
	stats   []wab.Stats
	missing int
	lost    int64  // according to Stats
	damaged uint64 // number of damaged ranges
}

// reopen opens a possibly damaged log and checks the ledger. A second opening must return the same
// number of records.
func reopen(t *testing.T, disk *vfstest.Disk, l *Ledger) reopened {
	t.Helper()
	var out reopened
	for again := range 2 {
		read, stats, err := Reopen(disk, crashOptions())
		if err != nil {
			t.Fatalf("opening %d: %v", again, err)
		}
		loss, err := l.Check(read, false)
		if err != nil {
			t.Fatalf("opening %d: %v", again, err)
		}
		if again == 1 {
			if len(read) != len(out.read) {
				t.Fatalf("%d records at the second opening, %d at the first", len(read), len(out.read))
			}
			return out
		}
		out = reopened{read: read, stats: stats, missing: loss.Missing}
		for _, st := range stats {
			out.lost += st.Lost
			out.damaged += st.Damaged
		}
	}
	return out
}

// reports returns the number of quarantine reports.
func reports(t *testing.T, disk *vfstest.Disk) int {
	t.Helper()
	return len(files(t, disk, "quarantine", ".json"))
}

// reportTexts returns the contents of the quarantine reports.
func reportTexts(t *testing.T, disk *vfstest.Disk) (text string) {
	t.Helper()
	for _, name := range files(t, disk, "quarantine", ".json") {
		b, err := disk.Bytes(name)
		if err != nil {
			t.Fatal(err)
		}
		text += "\n" + name + ": " + string(b)
	}
	return text
}

func exists(fsys vfs.FS, name string) bool {
	f, err := fsys.OpenRead(name)
	if err == nil {
		err = f.Close()
	}
	return !errors.Is(err, fs.ErrNotExist)
}

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }
