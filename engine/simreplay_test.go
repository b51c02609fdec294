package engine_test

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/turntest"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// TestASeedReplaysExactly runs the histories of TestEngineHistories twice. A fault hits the nth disk operation, so the
// runs must agree in each of those, and not only in what arrives.
func TestASeedReplaysExactly(t *testing.T) {
	if turntest.Order() == turntest.GoChooses {
		t.Skip("Go chooses the order of goroutines")
	}
	seeds := cmp.Or(*seedCount, testtier.Size[uint64](2, 50))
	for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			var runs [2]tracer
			for i := range runs {
				simulateInOrder(t, seed, turntest.Order(), func(w *world) {
					w.trace = &runs[i]
					w.trace.follow(w.faults)
					(&history{world: w}).play()
				})
			}
			turntest.WantSameTrace(t, runs[0].text(), runs[1].text())
		})
	}
}

// tracer records the steps of a history, the answers of its endpoints and the operations of its disks. It is safe for
// concurrent use, and a nil tracer records nothing.
type tracer struct {
	mu    sync.Mutex
	disks []*tracedDisk // a crash begins a new one
}

// tracedDisk has the notes that were made during the life of one disk, by the number of operations before them.
type tracedDisk struct {
	faults *vfstest.Injector
	notes  map[int][]string
}

// follow begins to record the operations of the next disk.
func (r *tracer) follow(faults *vfstest.Injector) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	faults.Record(^vfstest.Kind(0))
	r.disks = append(r.disks, &tracedDisk{faults: faults, notes: map[int][]string{}})
}

func (r *tracer) note(format string, args ...any) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	disk := r.disks[len(r.disks)-1]
	after := disk.faults.Ops()
	line := time.Now().Format("15:04:05.000000000 ") + fmt.Sprintf(format, args...)
	disk.notes[after] = append(disk.notes[after], line)
}

// text returns the trace, in the order in which things have happened.
func (r *tracer) text() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var lines []string
	for _, disk := range r.disks {
		lines = append(lines, disk.notes[0]...)
		for _, op := range disk.faults.Log() {
			lines = append(lines, op.String())
			lines = append(lines, disk.notes[op.N]...)
		}
	}
	return strings.Join(lines, "\n")
}
