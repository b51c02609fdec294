package outboxsource

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

var start = time.Unix(1_800_000_000, 0)

// read adds n rows to an empty window. Their keys are their numbers.
func read(w *window, n int) (numbers []tracking.Number) {
	for number := range tracking.Number(n) {
		numbers = append(numbers, number)
		w.add(&row{version: version{fmt.Sprint(number), "7"}, number: number, since: start.Add(time.Duration(number))}, start)
	}
	return numbers
}

func sees(w *window, key, xmin string) bool { return w.see([]byte(key), []byte(xmin)) }

func keysOf(rows []*row) (keys string) {
	for _, r := range rows {
		keys += r.key
	}
	return keys
}

func TestARowTakesRoomUntilItIsFinished(t *testing.T) {
	w := newWindow(10)
	w.confirm(read(w, 4), start)
	if w.room() != 6 {
		t.Errorf("there is room for %d while four wait for their delete", w.room())
	}
	w.finished(3, map[int]string{1: "7"}, start)
	if w.room() != 8 || keysOf(w.finishing) != "3" || keysOf(w.kept) != "1" {
		t.Errorf("room %d, finishing %q, kept %q", w.room(), keysOf(w.finishing), keysOf(w.kept))
	}
}

func TestOnlyConfirmedRowsAreFinishedOrOutlastATerm(t *testing.T) {
	w := newWindow(10)
	numbers := read(w, 3)
	w.confirm([]tracking.Number{1, 1, 99}, start)
	w.endTerm()
	w.confirm(numbers, start) // of the term that has ended
	if sees(w, "0", "7") || !sees(w, "1", "7") || keysOf(w.finishing) != "1" {
		t.Errorf("finishing %q, present %v", keysOf(w.finishing), w.present)
	}
}

func TestAnUpdateOutdatesTheWindowUnlessEverySinkHasTheRow(t *testing.T) {
	w := newWindow(10)
	w.confirm(read(w, 2)[:1], start)
	w.beginListing()
	if sees(w, "0", "8") || w.isOutdated {
		t.Errorf("a confirmed row that is updated must only be read again")
	}
	updated := &row{version: version{"0", "8"}, number: 2}
	w.add(updated, start)
	w.finished(1, nil, start)
	if w.present["0"] != updated {
		t.Error("the end of the old version has removed the new one")
	}
	if sees(w, "1", "8") || !w.isOutdated {
		t.Error("an unconfirmed row that is updated must end the term")
	}
}

func TestOnlyTheCopiesOfRowsThatAreGoneAreWithdrawn(t *testing.T) {
	w := newWindow(10)
	w.confirm(read(w, 4)[:1], start)
	w.beginListing()
	for _, key := range []string{"0", "1", "1", "2"} {
		sees(w, key, "7")
	}
	if gone := w.forget(w.unseen()); !slices.Equal(gone, []tracking.Number{3}) || w.unseen() != nil {
		t.Errorf("the copies %v are withdrawn", gone)
	}
	w.confirm([]tracking.Number{3}, start)
	if keysOf(w.finishing) != "0" {
		t.Errorf("the rows %q would be deleted", keysOf(w.finishing))
	}
}

func TestAKeptRowIsNotReadAgainAndIsTriedLessAndLessOften(t *testing.T) {
	w := newWindow(10)
	w.confirm(read(w, 1), start)
	w.finished(1, map[int]string{0: "8"}, start) // a trigger has updated it instead
	var tries []time.Duration
	for now := start; len(tries) < 5; now = now.Add(minKeptPause) {
		w.retryKept(now)
		if len(w.finishing) > 0 {
			tries = append(tries, now.Sub(start))
			w.finished(1, map[int]string{0: "8"}, now)
		}
		if !sees(w, "0", "8") {
			t.Fatal("it would be sent again")
		}
	}
	if got := fmt.Sprint(tries); got != "[500ms 1s 2s 4s 8s]" {
		t.Errorf("it is tried after %s", got)
	}
}

func TestTheOldestRowIsNeitherDeadNorKept(t *testing.T) {
	w := newWindow(10)
	w.confirm(read(w, 4)[:1], start)
	w.finished(1, map[int]string{0: "7"}, start)
	copies := []tracking.Copy{{Number: 1, State: tracking.Dead}, {Number: 2, State: tracking.Held}, {Number: 3}}
	if got, want := w.survey(copies), (survey{open: 1, held: 1, dead: 1, kept: 1, oldest: start.Add(2)}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestARowPassesOnlyAfterTheEarlierRowsOfItsAggregate(t *testing.T) {
	p := newPassing(200)
	passed := ""
	for _, aggregate := range "aaabacbbbc" {
		if p.see([]byte{byte(aggregate)}) {
			passed += string(aggregate)
		}
	}
	if busy := p.beginListing(); passed != "aabcbc" || !slices.Equal(busy, []string{"a", "b"}) {
		t.Errorf("%q pass, and %q are busy", passed, busy)
	}
	if !p.see([]byte("c")) {
		t.Error("the next listing must count from the first row again")
	}
}
