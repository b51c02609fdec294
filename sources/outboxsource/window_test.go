package outboxsource

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

var start = time.Unix(1_800_000_000, 0)

// read adds n rows, whose keys are their numbers.
func read(w *window, n int, now time.Time) (numbers []tracking.Number) {
	for range n {
		numbers = append(numbers, w.next)
		w.add(&row{version: version{fmt.Sprint(w.next), "7"}, number: w.next, size: 100, since: now}, now)
	}
	return numbers
}

func TestAStuckWindowWidensEachSecondUpToMaxRows(t *testing.T) {
	w := newWindow(20_000)
	var held []int
	for now := start; w.limit() == ""; now = now.Add(widenAfter / 2) {
		w.widenIfStuck(len(w.copies), now)
		read(w, w.room(len(w.copies)), now)
		held = append(held, len(w.copies))
	}
	if want := []int{4000, 4000, 8000, 8000, 12000, 12000, 18000, 18000, 20000}; !slices.Equal(held, want) {
		t.Errorf("the window held %v, want %v", held, want)
	}
}

func TestRowsFlowPastStuckOnesWithoutWideningAgain(t *testing.T) {
	w := newWindow(50_000)
	read(w, windowRows, start)
	now := start.Add(widenAfter)
	w.widenIfStuck(len(w.copies), now)
	for range 5 {
		room := w.room(len(w.copies))
		if room != windowRows {
			t.Fatalf("there is room for %d rows", room)
		}
		w.confirm(read(w, room, now), now)
		w.finished(room)
	}
}

func TestHeldRowsTakeNoRoomButCountForTheLimits(t *testing.T) {
	w := newWindow(windowRows + 10)
	numbers := read(w, windowRows, start)
	if w.room(windowRows) != 0 || w.room(0) != 10 {
		t.Errorf("room: %d while all are open, %d while all are held", w.room(windowRows), w.room(0))
	}
	w.confirm(numbers, start)
	if w.room(0) != 10 {
		t.Errorf("room: %d while all wait for their delete", w.room(0))
	}
	w.finished(windowRows)
	w.add(&row{number: w.next, size: maxHeldBytes}, start)
	if w.limit() != "256 MiB" || w.room(1) != 0 {
		t.Errorf("limit %q, room %d", w.limit(), w.room(1))
	}
}

func TestOnlyConfirmedRowsOutlastATerm(t *testing.T) {
	w := newWindow(10)
	w.confirm(read(w, 2, start)[:1], start)
	w.endTerm()
	if !w.see([]byte("0"), []byte("7")) || w.see([]byte("1"), []byte("7")) || len(w.finishing) != 1 || w.bytes != 0 {
		t.Errorf("%+v", w)
	}
}

func TestAChangedRowIsReadAgainAndItsOldCopyFinishesNothing(t *testing.T) {
	w := newWindow(10)
	numbers := read(w, 3, start)
	w.beginListing()
	if w.see([]byte("0"), []byte("8")) || !w.see([]byte("1"), []byte("7")) {
		t.Error("only the unchanged row should count as read")
	}
	if gone := w.forget(w.unseen()); !slices.Equal(gone, numbers[2:]) {
		t.Errorf("the copies %v are withdrawn", gone)
	}
	for state, want := range map[tracking.State]bool{tracking.Open: false, tracking.Held: true, tracking.Dead: true} {
		if got := w.survey([]tracking.Copy{{Number: numbers[0], State: state}}); got.holdsSuperseded != want {
			t.Errorf("state %d: %+v", state, got)
		}
	}
	w.confirm(numbers, start)
	if len(w.finishing) != 1 || w.finishing[0].key != "1" {
		t.Errorf("%d rows would be deleted", len(w.finishing))
	}
}

func TestTheOldestRowIsNotADeadOne(t *testing.T) {
	w := newWindow(10)
	var copies []tracking.Copy
	for i, state := range []tracking.State{tracking.Dead, tracking.Held, tracking.Open} {
		copies = append(copies, tracking.Copy{Number: read(w, 1, start.Add(time.Duration(i)))[0], State: state})
	}
	if got, want := w.survey(copies), (survey{open: 1, held: 1, dead: 1, oldest: start.Add(1)}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
