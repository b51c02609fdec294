//go:build faults && linux

package durability

import (
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/disktest"
)

// A disk operation hangs, as during a multipath failover. When weir is told to stop, producers wait
// no longer than the shutdown timeout. weir exits once the disk responds, and no acked record is
// lost.
func TestHungDisk(t *testing.T) {
	disk, at := faultyDisk(t, t.TempDir(), disktest.Options{})
	for _, op := range []disktest.Op{disktest.Sync, disktest.Write, disktest.Read, disktest.Rename, disktest.SyncDir} {
		t.Run(op.String(), func(t *testing.T) {
			t.Parallel()
			name := op.String()
			r := newRig(t, filepath.Join(at, name), append(matrixEnv, "WEIR_SHUTDOWN_TIMEOUT=1s")...)
			r.pad = matrixPad
			r.Start()
			r.load(10)
			r.stop()
			r.Start()
			// weir may have read that backlog already, and a drain that keeps up reads from memory. Only a
			// backlog in a sealed segment makes a read certain.
			r.commandDrain("pause")
			r.load(40)
			fault := disk.Add(disktest.Fault{Ops: op, Name: name + "/shard_00", Delay: time.Hour})
			r.faulty.Store(true)
			r.end.up.Store(true)
			r.commandDrain("resume")
			var producers sync.WaitGroup
			producers.Go(func() { r.load(20) })
			r.awaitFault(fault)
			r.Signal(syscall.SIGTERM)
			producers.Wait()
			fault.End()
			r.stop()
			r.faulty.Store(false)
			r.checkRecovers()
			r.verify(op.String() + " hangs")
		})
	}
}

func (r *rig) commandDrain(verb string) {
	r.t.Helper()
	if out, err := r.Command("drain", verb).CombinedOutput(); err != nil {
		r.t.Errorf("weir drain %s: %v\n%s", verb, err, out)
	}
}
