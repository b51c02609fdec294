package wab_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// trickle is a log whose records are confirmed soon after their push.
type trickle struct {
	t      *testing.T
	disk   *vfstest.Disk
	inj    *vfstest.Injector
	ledger *Ledger
	shard  *wab.Shard
}

func withTrickle(t *testing.T, lazy bool, test func(*testing.T, trickle)) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		inj := vfstest.NewInjector(disk)
		opts := crashOptions()
		opts.FS = inj
		opts.LazyCursorSync = lazy
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer closeLog(t, log)
		synctest.Wait()
		inj.Record(vfstest.SyncData)
		test(t, trickle{t, disk, inj, NewLedger(), log.Shards()[0]})
	})
}

// second pushes and confirms that many records. The note names the cursor's position.
func (k trickle) second(records int) {
	mustPush(k.t, k.ledger, k.shard, record.Durable, slices.Repeat([]int{100}, records)...)
	advance(200 * time.Millisecond)
	from, _ := k.shard.Cursor()
	reader := k.shard.NewReader(from)
	defer reader.Close()
	read, err := reader.Next(nil, records, 1<<20, wab.Position{})
	if err != nil {
		k.t.Fatal(err)
	}
	k.ledger.Confirm(read)
	at := reader.Position()
	k.shard.ConfirmWithNote(at, nil, nil, cursorfile.Note{Data: fmt.Append(nil, at)})
	advance(800 * time.Millisecond)
}

func (k trickle) cursorSyncs() (n int) {
	for _, op := range k.inj.Log() {
		if strings.HasSuffix(op.Name, "cursor") {
			n++
		}
	}
	return n
}

// resent returns how many records a start from disk would deliver again.
func (k trickle) resent(disk *vfstest.Disk) int64 {
	log := open(k.t, disk)
	defer closeLog(k.t, log)
	shard := log.Shards()[0]
	at, _ := shard.Cursor()
	if note := shard.Note(); !note.Stale && string(note.Data) != fmt.Sprint(at) {
		k.t.Errorf("the cursor is at %v, and its note is for %s", at, note.Data)
	}
	return shard.Stats().BacklogRecords
}

func TestCursorSyncsAtOneRecordASecond(t *testing.T) {
	for lazy, most := range map[bool]int{false: 100, true: 5} {
		withTrickle(t, lazy, func(t *testing.T, k trickle) {
			for range 100 {
				k.second(1)
			}
			if got := k.cursorSyncs(); got == 0 || got > most {
				t.Errorf("lazy %v: %d syncs of the cursor for 100 records, want at most %d", lazy, got, most)
			}
		})
	}
}

func TestALazyCursorSurvivesAKillAndLosesLittleToAPowerCut(t *testing.T) {
	for perSecond, most := range map[int]int64{1: 30, 20: 64} {
		withTrickle(t, true, func(t *testing.T, k trickle) {
			for i := range 40 {
				k.second(perSecond)
				if got := k.resent(k.disk.Clone().Kill()); got != 0 {
					t.Errorf("second %d: a kill resends %d records", i, got)
				}
				for name, choice := range images(i) {
					if got := k.resent(k.disk.Image(choice)); got > most {
						t.Errorf("second %d, image %s: %d records are resent, want at most %d", i, name, got, most)
					}
					verify(t, k.disk.Image(choice), k.ledger, true, name)
				}
			}
		})
	}
}

func TestALazyCursorIsSyncedOnRequestAndWhenIdle(t *testing.T) {
	withTrickle(t, true, func(t *testing.T, k trickle) {
		check := func(when string, want int64) {
			if got := k.resent(k.disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})); got != want {
				t.Errorf("%s, a power cut resends %d records, want %d", when, got, want)
			}
		}
		k.second(1)
		k.second(3)
		check("at first", 3)
		if err := k.shard.StoreCursor(); err != nil {
			t.Fatal(err)
		}
		check("after StoreCursor", 0)
		k.second(3)
		advance(35 * time.Second)
		check("after a pause", 0)
	})
}
