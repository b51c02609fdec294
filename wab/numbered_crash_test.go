package wab_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// scribes is the oracle for numbered appends: a few writers that resend whatever was not acked, and
// a consumer that remembers what it has confirmed.
type scribes struct {
	next      [3]uint64 // each writer's last number with an ack
	durable   [3]uint64 // its last number with a Durable ack
	delivered map[record.ID]string
	// lenient allows duplicates, after a write or a sync has failed.
	lenient bool
}

func newScribes() *scribes { return &scribes{delivered: map[record.ID]string{}} }

func scribe(w int) wab.Writer { return wab.NewWriter("test", fmt.Sprint(w)) }

func shardOf(log *wab.Log, w wab.Writer) *wab.Shard {
	return log.Writable()[w.Shard(len(log.Writable()))]
}

// line returns record n of writer w. Its size varies, so that groups span sectors.
func line(w int, n uint64) []byte {
	return fmt.Appendf(nil, "%d/%d %s", w, n, strings.Repeat("x", int(n*n*37%2500)))
}

// send pipelines frames of count records for each writer in turn, starting back records before the
// first that has no ack, and then waits for all of them.
func (s *scribes) send(log *wab.Log, tier record.Durability, frames, count int, back uint64, writers ...int) {
	type sent struct {
		receipt wab.Receipt
		writer  int
		last    uint64
	}
	var all []sent
	for frame := range frames {
		for _, w := range writers {
			first := s.next[w] + 1 - min(back, s.next[w]) + uint64(frame*count)
			var batch [][]byte
			for i := range uint64(count) {
				batch = append(batch, line(w, first+i))
			}
			n := wab.Numbering{Writer: scribe(w), First: first, Token: 1, Oldest: frame == 0}
			if r, err := shardOf(log, n.Writer).AppendNumbered(n, 0, tier, batch...); err == nil {
				all = append(all, sent{r, w, first + uint64(count) - 1})
			}
		}
	}
	for _, a := range all {
		if a.receipt.Wait() != nil {
			continue
		}
		if s.next[a.writer] = max(s.next[a.writer], a.last); tier == record.Durable {
			s.durable[a.writer] = max(s.durable[a.writer], a.last)
		}
	}
}

// deliver confirms everything that is readable. It first syncs, because a Buffered record that is
// delivered and then lost with the power is stored again.
func (s *scribes) deliver(log *wab.Log) {
	for w := range s.next {
		if n, err := shardOf(log, scribe(w)).LastNumber(scribe(w), 0); err != nil || n < s.next[w] {
			return
		}
	}
	for _, shard := range log.Shards() {
		from, _ := shard.Cursor()
		r := shard.NewReader(from)
		read, _ := r.Next(nil, 1<<20, 1<<30, wab.Position{}) // after an error, the rest waits
		for _, rec := range read {
			s.delivered[rec.ID] = label(rec)
		}
		shard.Confirm(r.Position(), nil)
		_ = r.Close()
	}
}

func label(r record.Record) string {
	name, _, _ := strings.Cut(string(r.Payload), " ")
	return name
}

// check verifies that each writer's progress covers exactly its records, and returns the progress.
func (s *scribes) check(log *wab.Log) (last [3]uint64, err error) {
	all := maps.Clone(s.delivered)
	for _, shard := range log.Shards() {
		read, err := ReadAll(shard)
		if err != nil {
			return last, err
		}
		for _, r := range read {
			all[r.ID] = label(r)
		}
	}
	copies := map[string]int{}
	for _, name := range all {
		copies[name]++
	}
	for w := range last {
		if last[w], err = shardOf(log, scribe(w)).LastNumber(scribe(w), 0); err != nil {
			return last, err
		}
		for n := uint64(1); n <= max(last[w], s.durable[w]); n++ {
			name := fmt.Sprintf("%d/%d", w, n)
			if copies[name] == 0 || !s.lenient && (copies[name] > 1 || n > last[w]) {
				return last, fmt.Errorf("%d copies of record %s; progress %d, acked %d", copies[name], name, last[w],
					s.durable[w])
			}
			delete(copies, name)
		}
	}
	maps.DeleteFunc(copies, func(name string, _ int) bool { return strings.HasPrefix(name, "#") }) // plain records
	if len(copies) > 0 && !s.lenient {
		return last, fmt.Errorf("the progress %v does not cover the records %v", last, slices.Sorted(maps.Keys(copies)))
	}
	return last, nil
}

// verifyScribes opens an image twice, and checks it each time.
func verifyScribes(t *testing.T, disk *vfstest.Disk, s *scribes, what string) {
	t.Helper()
	for again := range 2 {
		log := open(t, disk)
		if _, err := s.check(log); err != nil {
			t.Fatalf("%s, opening %d: %v\n%v%s", what, again, err, disk.Names(), reportTexts(t, disk))
		}
		if lost := log.Shards()[0].Stats().Lost; lost > 0 && !s.lenient {
			t.Fatalf("%s, opening %d: %d records are counted as lost: %s", what, again, lost, reportTexts(t, disk))
		}
		closeLog(t, log)
	}
}

// numberedScenario is like scenario, with writers that repeat themselves between plain records.
func numberedScenario(fsys vfs.FS, s *scribes) {
	plain := NewLedger()
	for range 2 {
		opts := crashOptions()
		opts.FS = fsys
		log, err := wab.Open("", opts)
		if err != nil {
			return
		}
		for i := range 8 {
			tier := record.Durable
			if i%4 == 2 {
				tier = record.Buffered
			}
			_ = plain.Push(log.Shards()[0], tier, plain.Payload(700))
			s.send(log, tier, 1+i%2, 3, uint64(i%3), []int{0, 1, 2}[:1+i%3]...)
			if i%4 == 3 {
				s.deliver(log)
			}
			synctest.Wait()
		}
		_ = log.Close() // the oracle finds any loss
	}
}

func TestProgressAtEveryCrashPoint(t *testing.T) {
	k := 1
	for fired := true; fired; k += stride() {
		synctest.Test(t, func(t *testing.T) {
			disk, s := vfstest.NewDisk(), newScribes()
			inj := vfstest.NewInjector(disk)
			inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: k, Crash: true})
			numberedScenario(inj, s)
			fired = len(inj.Fired()) > 0
			for name, choice := range images(k) {
				verifyScribes(t, disk.Image(choice), s, fmt.Sprintf("crash at operation %d, image %s", k, name))
			}
			verifyScribes(t, disk.Kill(), s, fmt.Sprintf("kill at operation %d", k))
		})
	}
	if k < 100 {
		t.Errorf("only %d operations", k)
	}
}

func TestProgressNeverCoversAMissingRecordAfterAFailure(t *testing.T) {
	for name, fault := range map[string]vfstest.Fault{
		"plain": {Kinds: vfstest.Mutating}, "late": {Kinds: vfstest.Mutating, Late: true},
		"short": {Kinds: vfstest.WriteAt, Short: 700}, "drop": {Kinds: vfstest.SyncData, Drop: true},
	} {
		fault.Err = syscall.EIO
		for fired, k := true, 1; fired; k += max(stride(), 2) {
			synctest.Test(t, func(t *testing.T) {
				disk, s := vfstest.NewDisk(), newScribes()
				inj := vfstest.NewInjector(disk)
				fault.At, s.lenient = k, true
				inj.Add(fault)
				numberedScenario(inj, s)
				fired = len(inj.Fired()) > 0
				for image, choice := range images(k) {
					verifyScribes(
						t,
						disk.Image(choice),
						s,
						fmt.Sprintf("%s error at %v, image %s", name, inj.Fired(), image),
					)
				}
			})
		}
	}
}

// TestRandomWriters runs histories of appends, kills, power cuts and changes of the shard count, in
// which the writers resume from the progress. Every fourth history also has failing operations.
func TestRandomWriters(t *testing.T) {
	histories := testtier.Size(8, 60)
	if points, err := strconv.Atoi(os.Getenv("CRASH_POINTS")); err == nil {
		histories = max(histories, points/200)
	}
	// Scheduling decides where a crash lands, so further histories make up for too few torn tails.
	restarts, cuts, seed := 0, 0, uint64(0)
	for ; seed < uint64(histories) || cuts < histories/2 && seed < 10*uint64(histories); seed++ {
		synctest.Test(t, func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			disk, s, opts, plain := vfstest.NewDisk(), newScribes(), crashOptions(), NewLedger()
			s.lenient = seed%4 == 3
			for life := range 12 {
				inj := vfstest.NewInjector(disk)
				opts.FS, opts.Shards, opts.GroupRecords = inj, 1+rng.IntN(2), 1+rng.IntN(30)
				log, err := wab.Open("", opts)
				if err != nil {
					t.Fatal(err)
				}
				defer log.Close()
				last, err := s.check(log)
				if err != nil {
					t.Fatalf("seed %d, life %d: %v\n%v%s", seed, life, err, disk.Names(), reportTexts(t, disk))
				}
				s.next = last
				inj.Add(vfstest.Fault{Kinds: vfstest.Mutating, At: 1 + rng.IntN(80), Crash: true})
				if s.lenient {
					inj.Add(
						vfstest.Fault{
							Kinds: vfstest.Mutating,
							At:    1 + rng.IntN(40),
							Err:   syscall.EIO,
							Late:  life%2 == 0,
						},
					)
				}
				for range 10 {
					tier := []record.Durability{record.Durable, record.Durable, record.Buffered}[rng.IntN(3)]
					if s.lenient { // a Buffered ack promises nothing once a sync has failed
						tier = record.Durable
					}
					switch rng.IntN(8) {
					case 0:
						s.deliver(log)
					case 1:
						advance(time.Duration(rng.IntN(600)) * time.Millisecond)
					case 2:
						_ = plain.Push(log.Shards()[0], tier, plain.Payload(rng.IntN(20_000)))
					default:
						s.send(log, tier, 1+rng.IntN(4), 1+rng.IntN(6), rng.Uint64N(4), rng.Perm(3)[:1+rng.IntN(3)]...)
					}
				}
				if rng.IntN(3) == 0 {
					disk = disk.Kill()
				} else {
					disk = disk.Crash(vfstest.Choice{Keep: vfstest.KeepSome, Seed: rng.Uint64(), Garbage: life%2 == 0})
				}
				restarts++
			}
			cuts += reports(t, disk)
		})
	}
	if t.Logf("%d histories, %d restarts, %d torn tails", seed, restarts, cuts); cuts < histories/2 {
		t.Error("insufficient coverage")
	}
}

// After a failed sync, the page cache has records that the disk never gets, and later syncs succeed. A run
// that finds them there must not take their resend for a repeat, whatever else fails while it starts.
func TestResendAfterAFailedSyncAndAKillSurvivesAPowerCut(t *testing.T) {
	for name, fault := range map[string]vfstest.Fault{
		"error": {Kinds: vfstest.Mutating, Err: syscall.ENOSPC},
		"kill":  {Kinds: vfstest.Mutating, Crash: true},
	} {
		for fired, k := true, 1; fired; k++ {
			synctest.Test(t, func(t *testing.T) {
				disk, inj, log, _, _ := rig(t)
				s := newScribes()
				s.lenient = true
				s.send(log, record.Durable, 1, 2, 0, 0)
				synctest.Wait()
				inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Drop: true})
				inj.Add(vfstest.Fault{Kinds: vfstest.Create, Err: syscall.EIO, Sticky: true}) // no progress is saved
				s.send(log, record.Durable, 1, 2, 0, 0)
				if s.durable[0] != 2 {
					t.Fatalf("%d records are acked, want 2", s.durable[0])
				}

				disk = disk.Kill()
				inj = vfstest.NewInjector(disk)
				fault.At = k
				inj.Add(fault)
				opts := crashOptions()
				opts.FS = inj
				log, err := wab.Open("", opts)
				fired = len(inj.Fired()) > 0
				if err == nil {
					defer log.Close()
					synctest.Wait()
				}

				disk = disk.Kill()
				log = open(t, disk)
				if last, _ := log.Shards()[0].LastNumber(scribe(0), 0); last < 2 {
					t.Errorf("%s at operation %d: the progress of the acked records is lost", name, k)
				}
				s.send(log, record.Durable, 1, 2, 0, 0)
				if s.durable[0] != 4 {
					t.Fatalf("%d records are acked, want 4", s.durable[0])
				}
				image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
				verifyScribes(t, image, s, fmt.Sprintf("%s at operation %d", name, k))
			})
		}
	}
}
