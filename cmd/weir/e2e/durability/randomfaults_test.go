//go:build faults && linux

package durability

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/disktest"
)

// TestOneDiskFaultAfterTheOther injects a random sequence of faults, with a kill or stop after
// each, so each fault hits the on-disk state left by the previous one.
func TestOneDiskFaultAfterTheOther(t *testing.T) {
	const faults = 8
	disk, at := faultyDisk(t, t.TempDir(), disktest.Options{})
	all := combinations()
	for seed := range max(4, 100/oneIn(t)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			rng := rand.New(rand.NewPCG(uint64(seed), 0))
			r := newRig(t, filepath.Join(at, fmt.Sprint(seed)), matrixEnv...)
			r.pad = matrixPad
			for range faults {
				c := all[rng.IntN(len(all))]
				t.Log(c)
				fault := faultKinds[c.kind].fault
				fault.Ops, fault.Name = c.op, fmt.Sprint(seed)
				if c.once {
					fault.After, fault.Count = rng.IntN(50), 1
				}
				r.end.up.Store(rng.IntN(2) == 0)
				phases[c.phase].run(r, func() *disktest.Armed {
					armed := disk.Add(fault)
					t.Cleanup(func() { disk.Remove(armed) })
					return armed
				})
				r.End([]syscall.Signal{syscall.SIGKILL, syscall.SIGTERM}[rng.IntN(2)])
			}
			r.checkRecovers()
			r.verify("eight faults, one after the other")
		})
	}
}
