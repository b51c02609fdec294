package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/drain/internal/pace"
)

// runBatcher reads batches of the given sizes on a new goroutine. It calls each on the thread that has read a batch.
func runBatcher(t *testing.T, ownsProcess bool, each func(), sizes ...int) (err error) {
	r := newRig(t, pace.Size{Records: 1000, Bytes: 1 << 20}, 0)
	r.config.OwnsProcess = ownsProcess
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	pushNext := func() {
		if len(sizes) == 0 {
			stop()
			return
		}
		r.push(strings.Repeat("x ", sizes[0]))
		sizes = sizes[1:]
	}
	pushNext()
	batcher, _ := r.Open(nil)
	consumer := Consumer{
		Batch: func(Batch) {
			each()
			pushNext()
		},
		Panicked: func(value any) error { return fmt.Errorf("%v", value) },
	}
	var wg sync.WaitGroup
	wg.Go(func() { err = batcher.Run(ctx, consumer) })
	wg.Wait()
	return err
}

func TestOnlyHeavyBatchesAreReadAtLowPriority(t *testing.T) {
	priority := func() int {
		p, _ := unix.Getpriority(unix.PRIO_PROCESS, unix.Gettid())
		return p // 20 minus the nice value
	}
	normal := priority()
	low := max(normal-batcherNice, 1)
	var got []int
	note := func() { got = append(got, priority()) }
	err := runBatcher(t, true, note, heavyRecords, 1, 1, heavyRecords, heavyRecords)
	want := []int{low, low, normal, normal, low} // each follows from the batch before
	if err != nil || !slices.Equal(got, want) || priority() != normal {
		t.Errorf("got %v, %v, want %v; the caller has %d", got, err, want, priority())
	}

	got = nil
	err = runBatcher(t, false, note, heavyRecords, heavyRecords)
	if err != nil || !slices.Equal(got, []int{normal, normal}) {
		t.Errorf("in another program: got %v, %v, want the priority %d", got, err, normal)
	}
}

// The low-priority thread is never reused for other goroutines, whether the batcher returns or panics.
func TestTheThreadExitsWithTheBatcher(t *testing.T) {
	for _, panics := range []bool{false, true} {
		thread := os.Getpid()
		// The main thread cannot exit. Go parks it forever instead, so this repeats at most once.
		for thread == os.Getpid() {
			err := runBatcher(t, true, func() {
				thread = unix.Gettid()
				if panics {
					panic("test")
				}
			}, 1)
			if (err != nil) != panics {
				t.Errorf("Run returned %v; it panicked: %v", err, panics)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		for task := fmt.Sprintf("/proc/self/task/%d", thread); ctx.Err() == nil; runtime.Gosched() {
			if _, err := os.Stat(task); errors.Is(err, fs.ErrNotExist) {
				break
			}
		}
		if ctx.Err() != nil {
			t.Errorf("the thread is still there; the batcher panicked: %v", panics)
		}
		cancel()
	}
}
