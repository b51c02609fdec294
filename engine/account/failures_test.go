package account

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func TestAnExpiredLetterCountsOnceIfItsRemovalIsRepeated(t *testing.T) {
	s := newScript(t)
	r := s.records[0]
	must(t, s.options.Letters.Add(t.Context(), deadletter.Letter{Record: r}.As(deadletter.Spilled)))
	s.play("pass 1")
	one := []record.Coordinate{r.Coordinate}
	if err := s.shards[0].GivenUp(tally.Expired, one, func() error { return errDisk }); !errors.Is(err, errDisk) {
		t.Fatalf("got %v", err)
	}
	must(t, s.shards[0].GivenUp(tally.Expired, one, func() error { return s.remove(r) }))
	if got, want := s.describe(), "5 = 4 waiting + 1 expired!"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAKillSoonAfterAFailedSaveOfACursorLeavesNoRecordUnknown(t *testing.T) {
	s := newScript(t)
	r := s.records[0]
	s.play("park 1, save")
	s.cursor.failure = errDisk
	_ = s.redeliver(r, func() error { return s.remove(r) })
	s.cursor.failure = nil
	s.play("crash, redeliver 1")
	if got, want := s.describe(), "5 = 1 delivered + 4 waiting"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestACursorThatCannotBeSavedDelaysTheRemovalOfLettersOnlyOnce(t *testing.T) {
	s := newScript(t)
	s.play("park 1, park 2, park 3, save")
	synctest.Test(t, func(t *testing.T) {
		wantRemoval := func(r record.Record, want error) {
			t.Helper()
			if err := s.redeliver(r, func() error { return nil }); !errors.Is(err, want) {
				t.Errorf("record %d: got %v, want %v", r.Index, err, want)
			}
		}
		s.cursor.failure = errDisk
		wantRemoval(s.records[0], errDisk)
		time.Sleep(countPatience)
		wantRemoval(s.records[0], nil)
		wantRemoval(s.records[1], nil)

		s.cursor.failure = nil
		wantRemoval(s.records[2], nil)
		s.cursor.failure = errDisk
		wantRemoval(s.records[2], errDisk)
	})
}

func TestDamageToARecordThatWasDeliveredAheadOfTheCursorIsNoLoss(t *testing.T) {
	s := newScript(t)
	s.play("accept 3, stop, start-and-find-damaged 3")
	if got, want := s.describe(), "5 = 1 delivered + 4 waiting"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestASmallQueueGetsAllReclaimedRecords(t *testing.T) {
	former, letters := openWithTen(t, deadletter.Dead)
	var records []record.Record
	for _, l := range letters {
		records = append(records, l.Record)
	}
	// They all fit, but not by the estimate for a single step.
	small, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{MaxBytes: 8 * deadletter.LetterOverhead})
	must(t, err)
	defer small.Close()
	o := former.opts
	o.Letters = small
	to := Recipient{Account: Open(o), Keyed: func() bool { return false }, Log: slog.New(slog.DiscardHandler)}

	must(t, giveBack(t.Context(), []Recipient{to}, 0, records))
	if got := small.Stats().Requeued; got != int64(len(records)) {
		t.Errorf("%d of %d records are requeued", got, len(records))
	}
}
