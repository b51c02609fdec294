// Package sourcetest provides the conformance suite that every source must pass. Each test runs the
// source with a real log on a simulated disk, and checks that acked records survive a power cut.
package sourcetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

// Fixture is a newly created source, with hooks to send to it.
type Fixture struct {
	Source sources.Source
	// Send passes one line of text to the source and waits for the result. A nil error is an ack.
	// Send may be called concurrently.
	Send func(text string) error
	// Text extracts the sent text from a stored record. If it is nil, the record is the text.
	Text func(record []byte) string
}

// Run runs the suite, calling open for each test. The suite runs and closes the source; open must
// register any other cleanup with t.Cleanup.
func Run(t *testing.T, open func(t *testing.T, log sources.Log) Fixture) {
	for _, tc := range []struct {
		name string
		test func(r *rig)
	}{
		{"acked records survive a power cut", testPowerCut},
		{"concurrent senders", testConcurrent},
		{"the log is full", testFull},
		{"the disk fails", testFailingDisk},
		{"cancel under load", testStop},
		{"close without Run", testClose},
	} {
		t.Run(tc.name, func(t *testing.T) {
			before := goleak.IgnoreCurrent()
			t.Cleanup(func() { goleak.VerifyNone(t, before) })
			tc.test(newRig(t, open))
		})
	}
}

// rig is a source with its own log.
type rig struct {
	Fixture
	t    *testing.T
	disk *vfstest.Disk
	inj  *vfstest.Injector
	full atomic.Bool // the log refuses records

	mu    sync.Mutex
	acked []string
}

func newRig(t *testing.T, open func(t *testing.T, log sources.Log) Fixture) *rig {
	r := &rig{t: t, disk: vfstest.NewDisk()}
	r.inj = vfstest.NewInjector(r.disk)
	log := r.openLog(r.inj)
	r.Fixture = open(t, sources.Tagged(log.Writable()[0], 0))
	t.Cleanup(func() { // runs before the cleanups that open registered
		for range 2 {
			if err := r.Source.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
		}
		log.Close() // fails if a disk fault was injected
	})
	return r
}

func (r *rig) openLog(fsys vfs.FS) *wab.Log {
	r.t.Helper()
	admit := func(int64) bool { return !r.full.Load() }
	log, err := wab.Open("", wab.Options{FS: fsys, SegmentBytes: 1 << 20, Admit: admit})
	if err != nil {
		r.t.Fatal(err)
	}
	return log
}

// run runs the source until stop is called or the test ends.
func (r *rig) run() (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- r.Source.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			r.t.Errorf("Run returned %v after cancellation, want nil", err)
		}
	})
	r.t.Cleanup(stop)
	return stop
}

// send sends text and records it if it was acked.
func (r *rig) send(text string) error {
	err := r.Send(text)
	if err == nil {
		r.mu.Lock()
		r.acked = append(r.acked, text)
		r.mu.Unlock()
	}
	return err
}

// check verifies that every record acked so far would survive a power cut. It returns the surviving
// records.
func (r *rig) check() (found []string) {
	r.t.Helper()
	r.mu.Lock()
	acked := slices.Clone(r.acked)
	r.mu.Unlock()
	log := r.openLog(r.disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}))
	defer log.Close() // read-only
	reader := log.Shards()[0].NewReader(wab.Position{})
	defer reader.Close()
	for {
		records, err := reader.Next(nil, 1000, 1<<20, wab.Position{})
		if err != nil {
			r.t.Fatal(err)
		}
		if len(records) == 0 {
			break
		}
		for i := range records {
			text := string(records[i].Payload)
			if r.Text != nil {
				text = r.Text(records[i].Payload)
			}
			found = append(found, text)
		}
	}
	there := map[string]bool{}
	for _, text := range found {
		there[text] = true
	}
	for _, text := range acked {
		if !there[text] {
			r.t.Errorf("%q was acked and is not in the log after a power cut", text)
		}
	}
	return found
}

func testPowerCut(r *rig) {
	r.run()
	for i := range 20 {
		if err := r.send(fmt.Sprint("record ", i)); err != nil {
			r.t.Fatalf("record %d: %v", i, err)
		}
		if found := r.check(); !slices.Equal(found, r.acked) {
			r.t.Fatalf("the log has %q, want %q, once and in order", found, r.acked)
		}
	}
}

func testConcurrent(r *rig) {
	r.run()
	var wg sync.WaitGroup
	for sender := range 8 {
		wg.Go(func() {
			for i := range 25 {
				if err := r.send(fmt.Sprint("sender ", sender, " record ", i)); err != nil {
					r.t.Errorf("sender %d, record %d: %v", sender, i, err)
				}
			}
		})
	}
	r.check() // while the senders are running
	wg.Wait()
	if n := len(r.check()); n != 200 {
		r.t.Errorf("%d records in the log, want 200", n)
	}
}

func testFull(r *rig) {
	r.run()
	r.full.Store(true)
	if err := r.send("too much"); err == nil {
		r.t.Error("the source acked a record that the log refused")
	}
	r.full.Store(false)
	if err := r.send("room again"); err != nil {
		r.t.Errorf("the source did not recover with the log: %v", err)
	}
	r.check()
}

func testFailingDisk(r *rig) {
	r.run()
	if err := r.send("before"); err != nil {
		r.t.Fatal(err)
	}
	r.inj.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: fmt.Errorf("the disk fails"), Drop: true, Sticky: true})
	if err := r.send("while it fails"); err == nil {
		r.t.Error("the source acked a record that is not on disk")
	}
	r.inj.Clear()
	r.check()
}

func testStop(r *rig) {
	stop := r.run()
	var wg sync.WaitGroup
	begun := make(chan struct{})
	for sender := range 4 {
		wg.Go(func() {
			for i := 0; ; i++ {
				if err := r.send(fmt.Sprint("sender ", sender, " record ", i)); err != nil {
					return
				}
				if sender == 0 && i == 5 {
					close(begun)
				}
			}
		})
	}
	<-begun
	stop()
	if err := r.Source.Close(); err != nil {
		r.t.Errorf("Close: %v", err)
	}
	wg.Wait()
	r.check()
}

func testClose(*rig) {} // the rig closes the source twice
