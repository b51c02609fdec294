package wabstore_test

import (
	"errors"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// The log deletes a message's first copy as soon as compaction has made another.
func TestCopiesOfCompactionSurviveAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, w := vfstest.NewDisk(), newFixture()
		if err := w.open(options(disk)); err != nil {
			t.Fatal(err)
		}
		defer w.store.Close()
		w.q.Grant(w.key, 1<<20)
		w.afterStep = func() {
			synctest.Wait() // segments are deleted, but no time passes for a sync in the background
			store, err := wabstore.Open("", options(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})))
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			st, err := store.Load()
			for _, unsettled := range w.out {
				if !slices.ContainsFunc(st.Messages, func(m broker.Stored) bool { return m.Seq == unsettled.Seq }) {
					t.Fatalf("a power cut after message %d loses message %d; error: %v", w.next, unsettled.Seq, err)
				}
			}
		}
		// The first message stays, so compaction moves it. So do the latest, and the sizes vary, so that
		// not every copy is followed by a checkpoint, which would sync it too.
		const latest = 12
		for i := range 70 {
			w.admit(w.message((8 + i*i%23) << 10))
			w.run()
			if len(w.out) > 1+latest {
				w.q.Settle(w.out[1].Seq)
				w.out = slices.Delete(w.out, 1, 2)
				w.run()
			}
		}
	})
}

// killedWith returns the disk of a store that was killed after it had written the messages.
func killedWith(t *testing.T, messages ...*broker.Message) *vfstest.Disk {
	disk, w := vfstest.NewDisk(), newFixture()
	if err := w.open(options(disk)); err != nil {
		t.Fatal(err)
	}
	defer w.store.Close()
	for i, m := range messages {
		ops := []broker.Op{{Kind: broker.OpAdmit, Seq: broker.Seq(i + 1), Message: m}}
		if err := errors.Join(w.store.Append(ops)...); err != nil {
			t.Fatal(err)
		}
	}
	return disk.Kill()
}

// A message that is readable after a kill may never reach the disk. Unless a copy of it is synced, a
// resend must be stored, and not confirmed as a duplicate.
func TestAMessageThatCannotBeCopiedAfterAKillIsNotKnown(t *testing.T) {
	w := newFixture()
	m := w.message(10)
	faults := vfstest.NewInjector(killedWith(t, m))
	faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Sticky: true, Name: "shard_00/seg_*"})
	if err := w.open(options(faults)); err != nil {
		t.Fatal(err)
	}
	defer w.store.Close()
	if _, duplicate, err := w.q.Admit(m); duplicate || err != nil {
		t.Errorf("duplicate: %t, error: %v", duplicate, err)
	}
}

func TestAMessageThatWasWrittenTwiceIsLoadedOnce(t *testing.T) {
	m := newFixture().message(10)
	store, err := wabstore.Open("", options(killedWith(t, m, m)))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	if st, err := store.Load(); err != nil || len(st.Messages) != 1 || st.Messages[0].Seq != 2 {
		t.Errorf("got %+v, %v; want only the second copy", st.Messages, err)
	}
}
