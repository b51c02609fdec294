package ledger

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
)

// healthy returns a ledger that balances, with a record of each kind.
func healthy() (*Sent, *Arrived) {
	s, a := new(Sent), new(Arrived)
	for _, record := range []string{"plain", "tracked", "queued", "resent", "resent", "unacked", "refused"} {
		s.Send(record)
	}
	s.SendBad("bad")
	s.SendUncounted("line")
	for _, record := range []string{"plain", "queued", "resent", "bad", "line"} {
		s.Ack(record, "")
	}
	s.Ack("tracked", "t")
	for _, pair := range []string{
		"plain p", "plain p", "tracked t", "resent r1", "resent r2", "unacked u", "line l1", "line l2",
	} {
		record, id, _ := strings.Cut(pair, " ")
		a.Deliver(record, Delivery{ID: id})
	}
	a.Keep("queued", "q")
	a.DeadLetter("bad", "b")
	return s, a
}

func TestAHealthyRunBalances(t *testing.T) {
	got := Balance(healthy())
	want := Result{Acked: 6, Delivered: 5, Copies: 2, Duplicates: 1, Kept: 1, Dead: 1}
	if !reflect.DeepEqual(got, want) || got.Err() != nil {
		t.Errorf("got %#v, %v\nwant %#v", got, got.Err(), want)
	}
}

func TestPlantedFaultsFailTheLedger(t *testing.T) {
	deliver := func(record, id string) func(*Sent, *Arrived) {
		return func(_ *Sent, a *Arrived) { a.Deliver(record, Delivery{ID: id}) }
	}
	export := func(line string) func(*Sent, *Arrived) {
		return func(_ *Sent, a *Arrived) {
			if err := a.ReadDeadLetters([]byte(line+"\n"), nil); err != nil {
				t.Error(err)
			}
		}
	}
	for _, tc := range []struct {
		name  string
		plant func(*Sent, *Arrived)
		want  string
	}{
		{"a loss", func(s *Sent, _ *Arrived) { s.Ack("refused", "") }, `were acked, but are lost, such as "refused"`},
		{"a lost bad record", func(s *Sent, _ *Arrived) { s.SendBad("x"); s.Ack("x", "") }, `are lost, such as "x"`},
		{"an invented record", deliver("x", "x"), `were never sent, such as "x"`},
		{"an invented dead letter", export(`{"id":"x","payload_base64":"eA=="}`), `were never sent, such as "x"`},
		{"an invented queued record", func(_ *Sent, a *Arrived) { a.Keep("x", "") }, `were never sent, such as "x"`},
		{"a duplicate with a new id", deliver("plain", "p2"), `changed their id, such as "plain"`},
		{"three ids for two sends", deliver("resent", "r3"), `changed their id, such as "resent"`},
		{"a new id after the queue", deliver("queued", "q2"), `changed their id, such as "queued"`},
		{"a dead letter with two ids", export(`{"id":"b2","payload_base64":"YmFk"}`), `their id, such as "bad"`},
		{"not the id of the ack", func(s *Sent, _ *Arrived) { s.Ack("unacked", "v") }, `their id, such as "unacked"`},
		{"one id for two records", deliver("refused", "p"), "have the id of another record"},
		{
			"a good record that stays a dead letter",
			func(s *Sent, a *Arrived) { s.Ack("refused", ""); a.DeadLetter("refused", "f") },
			`stay dead letters, such as "refused"`,
		},
		{"a delivered dead letter", export(`{"id":"p","payload_base64":"cGxhaW4="}`), `dead letters, such as "plain"`},
		{"a bad record that got through", deliver("bad", "b"), `were delivered, such as "bad"`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, a := healthy()
			tc.plant(s, a)
			got := fmt.Sprint(Balance(s, a).Err())
			if !strings.HasPrefix(got, "1 records ") || !strings.Contains(got, tc.want) || strings.Contains(got, "\n") {
				t.Errorf("got %s\nwant one error with %s", got, tc.want)
			}
		})
	}
}

func TestOnlyOneDeliveryClaimsToBeTheFirst(t *testing.T) {
	const fullDisk = 50
	for _, tc := range []struct {
		name                      string
		deliveries                [][2]int // attempt and second
		marked, excused, unmarked int
	}{
		{"marked", [][2]int{{2, 2}, {1, 1}}, 1, 0, 0},
		{"unmarked", [][2]int{{1, 1}, {1, 2}}, 0, 0, 1},
		{"the first attempt comes last", [][2]int{{2, 1}, {1, 2}}, 1, 0, 0},
		{"two later attempts", [][2]int{{2, 1}, {3, 2}}, 1, 0, 0},
		{"a first attempt again after a later one", [][2]int{{1, 1}, {2, 2}, {1, 3}}, 1, 0, 1},
		{"the disk was full then", [][2]int{{1, 60}, {1, fullDisk}}, 0, 1, 0},
		{"the disk was full later", [][2]int{{1, 1}, {1, fullDisk}}, 0, 0, 1},
	} {
		s, a := new(Sent), &Arrived{Excuse: func(at time.Time) bool { return at.Unix() == fullDisk }}
		s.Send("record")
		for _, d := range tc.deliveries {
			a.Deliver("record", Delivery{ID: "id", Attempt: uint64(d[0]), At: time.Unix(int64(d[1]), 0)})
		}
		r := Balance(s, a)
		if r.Marked != tc.marked || r.Excused != tc.excused || len(r.Unmarked) != tc.unmarked ||
			(r.Err() != nil) != (tc.unmarked > 0) {
			t.Errorf("%s: got %#v, %v", tc.name, r, r.Err())
		}
	}
}

func TestAForkOwesOnlyWhatItPromises(t *testing.T) {
	s, _ := healthy()
	fork, a := s.Fork([]string{"plain", "queued"}), new(Arrived)
	s.Send("later")
	for _, record := range []string{"plain", "later", "x"} {
		a.Deliver(record, Delivery{})
	}
	if r := Balance(fork, a); fmt.Sprint(r.Lost, r.Invented) != "[queued] [x]" {
		t.Errorf("lost %v and invented %v, want queued and x", r.Lost, r.Invented)
	}
}

func TestLinesOfTheFileSinkAndOfWeirReceiveCarryIDs(t *testing.T) {
	var a Arrived
	err := a.ReadLines([]byte(`{"id":"sha256:1","payload":"x"}` + "\n" + `{"key":"sha256:2","payload":"x"}` + "\n"))
	if err != nil || a.Copies("x") != 2 {
		t.Errorf("got %d ids, %v, want 2", a.Copies("x"), err)
	}
	if a.ReadLines([]byte(`{"payload":"x"}`)) == nil {
		t.Error("a line without an id was accepted")
	}
}
