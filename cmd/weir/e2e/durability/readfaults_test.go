//go:build faults && linux

package durability

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launch"
)

// backlog starts the daemon, pushes n records and kills it, leaving them undelivered on disk.
func (r *rig) backlog(n int) {
	r.t.Helper()
	r.Start()
	r.mustPush(n)
	r.End(syscall.SIGKILL)
}

// readFaults lists the ways in which a disk can be temporarily unreadable.
var readFaults = []disktest.Fault{
	{Ops: disktest.Read, Err: syscall.EIO},
	{Ops: disktest.Read, Err: syscall.ETIMEDOUT},
	{Ops: disktest.Open, Err: syscall.EMFILE},
	{Ops: disktest.Open, Err: syscall.EIO},
}

const readFaultBacklog = 9450

// The segments are unreadable for 0.1 s during startup. However weir reacts, it deletes no acked
// record.
func TestReadsFailBrieflyAtStartup(t *testing.T) {
	disk, at := faultyDisk(t, t.TempDir(), disktest.Options{})
	for i, fault := range readFaults {
		t.Run(fmt.Sprintf("%v %v", fault.Ops, fault.Err), func(t *testing.T) {
			name := fmt.Sprint(i)
			r := newRig(t, filepath.Join(at, name))
			r.backlog(readFaultBacklog)
			fault.Name, fault.For = name+"/shard_00/seg_*", 100*time.Millisecond
			armed := disk.Add(fault)
			r.end.up.Store(true)
			for err := r.TryStart(); err != nil; err = r.TryStart() { // as a service manager does
				if !errors.Is(err, launch.ErrExited) {
					t.Fatal(err)
				}
			}
			r.awaitFault(armed)
			r.drain()
			r.verify("reads fail for 0.1 s at the start")
			if code := r.stop(); code != 0 {
				t.Errorf("exit status %d\n%s", code, r.Log)
			}
		})
	}
}

// While the backlog is unreadable, weir starts, accepts new records and reports the problem. Once
// reads work again, everything is delivered.
func TestReadsFailWhilePushesContinue(t *testing.T) {
	disk, at := faultyDisk(t, t.TempDir(), disktest.Options{})
	for i, fault := range readFaults {
		t.Run(fmt.Sprintf("%v %v", fault.Ops, fault.Err), func(t *testing.T) {
			name := fmt.Sprint(i)
			r := newRig(t, filepath.Join(at, name))
			r.backlog(readFaultBacklog)
			fault.Name = name + "/shard_00/seg_00000001-*"
			armed := disk.Add(fault)
			r.end.up.Store(true)
			if err := r.TryStart(); err != nil {
				t.Errorf("it does not start while old segments cannot be read: %v", err)
				armed.End()
				r.Start()
			}
			r.faulty.Store(true)
			r.mustPush(500)
			r.faulty.Store(false)
			if armed.Hits() > 0 {
				reported := false
				r.AwaitStatus("a warning about the failing reads", func(st launch.Status) bool {
					reported = strings.Contains(fmt.Sprint(st.Warnings, st.NotReady), "read")
					return reported || st.Backlog == 0
				})
				if !reported {
					t.Error("the status does not report that records cannot be read")
				}
			}
			armed.End()
			r.drain()
			r.verify("reads keep failing, pushes continue")
		})
	}
}
