package drain

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// A feed's thread has a lower priority, and other threads are unaffected.
func TestFeedHasItsOwnThread(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	before, err := unix.Getpriority(unix.PRIO_PROCESS, 0)
	if err != nil {
		t.Fatal(err)
	}
	f := &priorityFeed{seen: make(chan int, 1)}
	s := &session{loop: &loop{worker: &worker{drain: &Drain{}}, exited: make(chan struct{})}}
	close(s.exited)
	s.wg.Go(func() { s.runFeed(t.Context(), f) })
	got := <-f.seen
	s.wg.Wait()
	if want := max(before-feedNice, 1); got != want { // 20 minus the nice value
		t.Errorf("the feed has priority %d, the others %d, want %d", got, before, want)
	}
	if after, err := unix.Getpriority(unix.PRIO_PROCESS, 0); err != nil || after != before {
		t.Errorf("the thread of the caller has priority %d (%v), had %d", after, err, before)
	}
}

// priorityFeed reports the priority of the thread that calls it.
type priorityFeed struct{ seen chan int }

func (f *priorityFeed) next(context.Context) (batch, error) {
	p, _ := unix.Getpriority(unix.PRIO_PROCESS, unix.Gettid())
	f.seen <- p
	return batch{}, wab.ErrClosed
}

func (f *priorityFeed) close() error { return nil }

// The low-priority thread is never reused for other goroutines, whether the feed returns or panics.
func TestFeedThreadExitsWithFeed(t *testing.T) {
	for _, panics := range []bool{false, true} {
		f := &threadFeed{panics: panics}
		// The main thread cannot exit. Go parks it forever instead, so this retries at most once.
		for f.thread = os.Getpid(); f.thread == os.Getpid(); {
			s := &session{loop: &loop{worker: &worker{drain: &Drain{}}, exited: make(chan struct{})}}
			close(s.exited)
			s.wg.Go(func() { s.runFeed(t.Context(), f) })
			s.wg.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		for task := fmt.Sprintf("/proc/self/task/%d", f.thread); ctx.Err() == nil; runtime.Gosched() {
			if _, err := os.Stat(task); errors.Is(err, fs.ErrNotExist) {
				break
			}
		}
		if ctx.Err() != nil {
			t.Errorf("the thread of a feed is still there; the feed panicked: %v", panics)
		}
		cancel()
	}
}

// threadFeed records its thread id and stops.
type threadFeed struct {
	thread int
	panics bool
}

func (f *threadFeed) next(context.Context) (batch, error) {
	f.thread = unix.Gettid()
	if f.panics {
		panic("test")
	}
	return batch{}, wab.ErrClosed
}

func (f *threadFeed) close() error { return nil }

func TestOnlyHeavyBatchesAreReadAtLowPriority(t *testing.T) {
	f := &sizedFeed{sizes: []int{heavyRecords, 1, 1, heavyRecords, heavyRecords}}
	d := &Drain{to: newDestination(sinks.Discard{}, &Options{}, 0)}
	s := &session{loop: &loop{drain: d, exited: make(chan struct{})}, batches: make(chan func(), len(f.sizes))}
	close(s.exited)
	s.wg.Go(func() { s.runFeed(t.Context(), f) })
	s.wg.Wait()
	for i, want := range []bool{true, true, false, false, true, true} { // each follows from the batch before
		if got := f.threads[i] == f.threads[0]; got != want {
			t.Errorf("read %d was on the feed's thread: %v, want %v", i, got, want)
		}
	}
}

// sizedFeed returns batches of the given sizes, and notes the thread of each call.
type sizedFeed struct{ sizes, threads []int }

func (f *sizedFeed) next(context.Context) (b batch, err error) {
	i := len(f.threads)
	f.threads = append(f.threads, unix.Gettid())
	if i == len(f.sizes) {
		return b, wab.ErrClosed
	}
	b.records = make([]record.Record, f.sizes[i])
	return b, nil
}

func (f *sizedFeed) close() error { return nil }
