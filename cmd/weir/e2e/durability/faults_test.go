//go:build faults && linux

package durability

import (
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/ledger"
)

// faultKinds lists the ways in which an operation can fail.
var faultKinds = []struct {
	name  string
	fault disktest.Fault
}{
	{"EIO", disktest.Fault{Err: syscall.EIO}},
	{"ENOSPC", disktest.Fault{Err: syscall.ENOSPC}},
	{"EDQUOT", disktest.Fault{Err: syscall.EDQUOT}},
	{"EINTR", disktest.Fault{Err: syscall.EINTR, Count: 20}}, // signals do not interrupt forever
	{"EMFILE", disktest.Fault{Err: syscall.EMFILE}},
	{"EROFS", disktest.Fault{Err: syscall.EROFS}},
	{"ETIMEDOUT", disktest.Fault{Err: syscall.ETIMEDOUT}},
	{"done_but_EIO", disktest.Fault{Err: syscall.EIO, Late: true}},
	{"short", disktest.Fault{Short: true}},
	{"slow", disktest.Fault{Delay: 20 * time.Millisecond}},
}

// phases lists when a fault is injected. Each function ends the fault before returning.
var phases = []struct {
	name string
	run  func(r *rig, begin func() *disktest.Armed)
}{
	{"first_start", faultAtStart}, // there is no data directory yet
	{"start", faultAtStart},
	{"load", faultUnderLoad},
	{"drain", faultWhileDraining},
	{"stop", faultWhileStopping},
}

func faultAtStart(r *rig, begin func() *disktest.Armed) {
	fault := begin()
	if err := r.TryStart(); err == nil {
		r.load(5)
	}
	fault.End()
}

func faultUnderLoad(r *rig, begin func() *disktest.Armed) {
	r.end.up.Store(true)
	r.Start()
	r.load(5)
	fault := begin()
	r.load(25)
	fault.End()
	r.load(5)
}

func faultWhileDraining(r *rig, begin func() *disktest.Armed) {
	r.Start()
	fault := begin()
	r.end.up.Store(true)
	polls := 0
	r.AwaitStatus("progress", func(st launch.Status) bool {
		polls++
		return st.Backlog == 0 || fault.Hits() > 3 || polls > 20
	})
	fault.End()
}

func faultWhileStopping(r *rig, begin func() *disktest.Armed) {
	r.Start()
	r.load(5)
	fault := begin()
	var producers sync.WaitGroup
	producers.Go(func() { r.load(10) })
	r.stop()
	producers.Wait()
	fault.End()
}

// template is the data directory of a killed daemon, with its acked but undelivered records.
type template struct {
	dir  string
	sent *ledger.Sent
}

func newTemplate(t *testing.T) template {
	r := newRig(t, filepath.Join(t.TempDir(), "data"), matrixEnv...)
	r.pad = matrixPad
	r.end.up.Store(true)
	r.Start()
	r.mustPush(300)
	r.drain()
	r.end.up.Store(false)
	r.sent = r.sent.Fork(nil)
	r.mustPush(1000)
	r.End(syscall.SIGKILL)
	return template{r.dir, r.sent}
}

// Small segments and long records make every log operation frequent.
var matrixEnv = []string{"WEIR_WAB_SEGMENT_BYTES=64KiB"}

const matrixPad = 40

// checkRecovers checks that weir accepts and delivers records after a fault has ended. It restarts
// the daemon if it has exited.
func (r *rig) checkRecovers() {
	r.t.Helper()
	select {
	case <-r.Exited():
		r.Start()
	default:
	}
	c := weir.New(weir.Options{Path: r.Socket})
	defer c.Close()
	limit := time.Now().Add(weirtest.WaitTimeout)
	for {
		n, err := r.push(r.t.Context(), c, weir.Durable, 1)
		if n == 1 && (r.beside == nil || r.beside()) {
			break
		}
		if time.Now().After(limit) {
			r.t.Fatalf("hang: pushes are refused %v after the fault: %v\n%s", weirtest.WaitTimeout, err, r.Log)
		}
	}
	r.drain()
}

// combination is one cell of the matrix.
type combination struct {
	op    disktest.Op
	kind  int // index into faultKinds
	phase int // index into phases
	once  bool
}

func (c combination) String() string {
	lasts := "lasting"
	if c.once {
		lasts = "once"
	}
	return fmt.Sprintf("%v/%s/%s/%s", c.op, faultKinds[c.kind].name, phases[c.phase].name, lasts)
}

// hash is used to sample the combinations evenly.
func (c combination) hash() int {
	h := fnv.New32a()
	h.Write([]byte(c.String()))
	return int(h.Sum32() >> 1)
}

func combinations() (all []combination) {
	for _, op := range disktest.Ops() {
		for kind, tr := range faultKinds {
			if tr.fault.Short && op&(disktest.Read|disktest.Write) == 0 {
				continue
			}
			for phase := range phases {
				all = append(all, combination{op, kind, phase, false}, combination{op, kind, phase, true})
			}
		}
	}
	return all
}

// run tests one combination on a copy of the template. where names the file system, or is empty for
// the temporary directory's.
func (c combination) run(t *testing.T, disk *disktest.Disk, at, real string, from template, where string) {
	name := strings.ReplaceAll(c.String(), "/", "-")
	r := newRig(t, filepath.Join(at, name), matrixEnv...)
	r.pad, r.beside = matrixPad, (&repeater{rig: r}).step
	if phases[c.phase].name != "first_start" {
		weirtest.CopyPrivate(t, from.dir, filepath.Join(real, name))
		r.sent = from.sent.Fork(from.sent.Acked())
	}
	fault := faultKinds[c.kind].fault
	fault.Ops, fault.Name = c.op, name
	if c.once {
		fault.After, fault.Count = c.hash()%7, 1
	}
	var armed *disktest.Armed
	phases[c.phase].run(r, func() *disktest.Armed {
		armed = disk.Add(fault)
		r.faulty.Store(true)
		return armed
	})
	defer disk.Remove(armed)
	r.faulty.Store(false)
	r.checkRecovers()
	experiment := "an operation fails on " + where
	switch {
	case armed.Hits() == 0: // weir never performed the operation
		experiment = ""
	case where == "":
		experiment = c.op.String() + " fails"
	}
	r.verify(experiment)
	if code := r.stop(); code != 0 {
		t.Errorf("exit status %d after the fault had ended\n%s", code, r.Log)
	}
	if err := os.RemoveAll(filepath.Join(real, name)); err != nil {
		t.Error(err)
	}
}

// TestDiskFaults injects each kind of fault into each file operation of the binary: at startup,
// under load, while draining and at shutdown. Every acked record must eventually be delivered.
func TestDiskFaults(t *testing.T) { matrix(t, t.TempDir(), "", 0) }

// TestDiskFaultsOnFileSystems runs TestDiskFaults on other file systems, which handle full disks,
// preallocation and syncs differently. Each runs a tenth of the combinations.
func TestDiskFaultsOnFileSystems(t *testing.T) {
	for i, fsys := range fileSystems {
		t.Run(fsys.name, func(t *testing.T) { matrix(t, fsys.mount(t, 4<<30), fsys.name, i+1) })
	}
}

// matrix runs the combinations in the directory real. A nonzero part selects a tenth of them.
func matrix(t *testing.T, real, where string, part int) {
	disk, at := faultyDisk(t, real, disktest.Options{})
	from := newTemplate(t)
	every := oneIn(t)
	t.Run("matrix", func(t *testing.T) {
		for _, c := range combinations() {
			if c.hash()%every != 0 || part != 0 && c.hash()/every%10 != part {
				continue
			}
			t.Run(c.String(), func(t *testing.T) {
				t.Parallel()
				c.run(t, disk, at, real, from, where)
			})
		}
	})
}

// oneIn returns n such that one in n combinations is run. FAULTS sets it. The default runs only a
// few, and leaves the rest to make faults.
func oneIn(t testing.TB) int {
	t.Helper()
	text := os.Getenv("FAULTS")
	if text == "" {
		return 100
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("FAULTS=%s: want a positive number", text)
	}
	return n
}
