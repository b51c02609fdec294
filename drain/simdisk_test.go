package drain_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// diskTrouble is what is wrong with the disks of a sim. It outlasts restarts. The zero value is nothing.
type diskTrouble struct {
	name          string
	store, cursor []vfstest.Fault
	storeIsFull   bool
	logIsFull     bool // producers are refused too
	free          int64
}

func (d diskTrouble) String() string {
	text := d.name
	for _, f := range slices.Concat(d.store, d.cursor) {
		text += fmt.Sprintf("; %v of %q, number %d, sticky %v, late %v, short %d, drop %v", f.Kinds, f.Name, f.At,
			f.Sticky, f.Late, f.Short, f.Drop)
	}
	if d.storeIsFull {
		text += fmt.Sprintf(", with %d bytes free", d.free)
	}
	return text
}

func drawDiskTrouble(r *rand.Rand) diskTrouble {
	switch r.IntN(7) {
	case 0, 1, 2:
		return diskTrouble{name: "a failing store", store: drawFault(r, "")}
	case 3:
		return diskTrouble{name: "a failing cursor", cursor: drawFault(r, "*/cursor*")}
	case 4:
		return diskTrouble{name: "a failing disk", store: drawFault(r, ""), cursor: drawFault(r, "*/cursor*")}
	case 5:
		return diskTrouble{name: "a full store", storeIsFull: true, free: pick[int64](r, 0, 4<<10, 200<<10, 1<<20)}
	}
	return fullDisk()
}

func fullDisk() diskTrouble {
	return diskTrouble{name: "a full disk", storeIsFull: true, logIsFull: true}
}

// drawFault returns a failure of one operation on those files, or of all from one on.
func drawFault(r *rand.Rand, files string) []vfstest.Fault {
	f := pick(r,
		vfstest.Fault{Kinds: vfstest.Mutating},
		vfstest.Fault{Kinds: vfstest.Mutating, Late: true},
		vfstest.Fault{Kinds: vfstest.WriteAt, Short: pick(r, 0, 20, 600)},
		vfstest.Fault{Kinds: vfstest.SyncData | vfstest.SyncDir},
		vfstest.Fault{Kinds: vfstest.SyncData, Drop: true},
	)
	f.Name = files
	f.Err = syscall.EIO
	f.At = pick(r, 1, 1, 2, 3, 8)
	f.Sticky = r.IntN(3) > 0
	return []vfstest.Fault{f}
}

// setDiskTrouble replaces the trouble. Call it again after open.
func (s *sim) setDiskTrouble(d diskTrouble) {
	s.deadFaults.Clear()
	s.deadFaults.Add(d.store...)
	s.logFaults.Clear()
	s.logFaults.Add(d.cursor...)
	for disk, isFull := range map[*vfstest.Disk]bool{s.deadDisk: d.storeIsFull, s.logDisk: d.logIsFull} {
		if isFull {
			disk.SetFree(d.free)
		} else {
			disk.SetFree(vfstest.DiskBytes)
		}
	}
}

// repairTime is how long after the repair of a disk weir may take to store what it could not.
const repairTime = 10 * time.Second

// The removal of the delivered letters is waiting for its next attempt when the drain stops.
func TestAStopStoresWhatAFailedWriteHasLeft(t *testing.T) {
	testtier.Extended(t)
	deterministically(t, func(t *testing.T) {
		s, _ := startSpilled(t, simConfig{})
		s.deadFaults.Add(vfstest.Fault{Kinds: vfstest.Mutating, Err: syscall.EIO, Sticky: true})
		s.wait(10 * time.Second)
		s.deadFaults.Clear()
		s.restartCleanly()
		s.wantAllWithin(time.Minute)
		s.wantNoNeedlessDuplicates()
	})
}

// The move of a busy key's slow call hangs on the disk and then fails. Meanwhile, the call has failed too.
func TestACallThatEndsDuringItsFailedMoveStaysInTheLog(t *testing.T) {
	testtier.Extended(t)
	synctest.Test(t, func(t *testing.T) {
		s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 20 * ms, slowness: 10 * time.Second})
		gate := vfstest.NewGate()
		s.deadFaults.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Name: "letters*", Gate: gate, Err: syscall.EIO, Sticky: true})
		s.pushKeys("big", &sim500, 1)
		s.importLarge()
		s.traffic(15*time.Second, 1, nil)
		if len(s.deadFaults.Fired()) == 0 {
			t.Error("the call was not moved")
		}
		gate.Release()
		s.wait(2 * saveTime)
		s.checkSafe()
		s.deadFaults.Clear()
	})
}
