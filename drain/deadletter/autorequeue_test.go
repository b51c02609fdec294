package deadletter

import (
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/delivery/autorequeue"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestAnAutomaticRequeueIsKnownUntilAnOperatorRequeuesTheLetter(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, Options{})
	letters := lettersOf(0, 4, 100)
	letters[0] = letters[0].As(Requeued)
	letters[1] = letters[1].As(Spilled)
	letters[3] = letters[3].As(Failed)
	add(t, s, letters...)
	wantStored := func() {
		t.Helper()
		reopened := openStore(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), Options{ReadOnly: true})
		for _, want := range letters {
			got, err := reopened.Get(want.ID)
			if err != nil || !same(got, want) || got.Kind() != want.Kind() {
				t.Errorf("letter %d is %s with the reason %q; error: %v", want.Index, got.State(), got.Reason, err)
			}
		}
	}

	if err := s.AutoRequeue(t.Context(), idsOf(lettersOf(0, 5, 100))...); err != nil {
		t.Fatal(err)
	}
	for i := 2; i < len(letters); i++ {
		letters[i] = letters[i].As(Requeued)
		letters[i].Reason = autorequeue.Mark(letters[i].Reason)
	}
	wantStored()

	if n, err := s.Requeue(t.Context(), letters[2].ID); n != 1 || err != nil {
		t.Fatalf("%d letters are requeued; error: %v", n, err)
	}
	letters[2].Reason = autorequeue.Unmark(letters[2].Reason)
	wantStored()
}

func TestALetterThatCannotBeWrittenAgainIsStillRequeued(t *testing.T) {
	faults := vfstest.NewInjector(vfstest.NewDisk())
	s := openStore(t, faults, Options{})
	dead := letter(0, 100)
	add(t, s, dead)
	faults.Add(vfstest.Fault{Kinds: vfstest.WriteAt, Err: syscall.ENOSPC})
	if err := s.AutoRequeue(t.Context(), dead.ID); err != nil {
		t.Fatal(err)
	}
	got, err := s.Get(dead.ID)
	if err != nil || got.Kind() != Requeued || len(faults.Fired()) != 1 {
		t.Errorf("the letter is %s after the faults %v; error: %v", got.State(), faults.Fired(), err)
	}
}
