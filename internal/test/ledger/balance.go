package ledger

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Result is the balance of a ledger. Its lists name the records that break the promise.
type Result struct {
	Acked      int
	Delivered  int // different records
	Copies     int // further ids of delivered records, as after a producer has sent one again
	Duplicates int // further deliveries under the same id
	Marked     int // duplicates that were marked as redeliveries
	Excused    int // duplicates that were not marked, for a reason that Arrived.Excuse accepts
	Kept       int
	Dead       int // dead letters

	Lost         []string // acked, but neither delivered, kept nor a dead letter
	Invented     []string // arrived, but never sent
	ChangedID    []string // arrived under more ids than it was sent, or not under the id of its ack
	SharedID     []string // arrived under the id of another record
	WronglyDead  []string // a dead letter, although it is good
	BadDelivered []string // delivered, although it is bad
	Unmarked     []string // delivered again as a first attempt; with the deliveries
}

// Balance compares what was sent with what arrived at one destination.
func Balance(s *Sent, a *Arrived) Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	r := Result{Acked: s.acked, Delivered: len(a.delivered), Kept: len(a.kept)}
	for record, sent := range s.records {
		if sent.acked && a.delivered[record] == nil && a.dead[record] == nil && a.kept[record] == nil {
			r.Lost = append(r.Lost, record)
		}
	}
	owners := map[string]string{} // the record of each id
	for _, record := range a.recordsLocked() {
		deliveries, dead := a.delivered[record], a.dead[record]
		r.countDeliveries(record, deliveries, a.Excuse)
		r.Dead += len(dead)
		times, bad := s.historyLocked(record)
		ids := distinctIDs(deliveries, slices.Concat(dead, a.kept[record])...)
		ids = slices.DeleteFunc(ids, func(id string) bool { return id == "" })
		absent := func(id string) bool { return len(ids) > 0 && !slices.Contains(ids, id) }
		note := func(list *[]string, wrong bool) {
			if wrong {
				*list = append(*list, record)
			}
		}
		note(&r.Invented, times == 0)
		note(&r.ChangedID, times > 0 && len(ids) > times || slices.ContainsFunc(s.ids[record], absent))
		note(&r.WronglyDead, times > 0 && !bad && dead != nil)
		note(&r.BadDelivered, bad && deliveries != nil)
		for _, id := range ids {
			_, taken := owners[id]
			note(&r.SharedID, taken)
			owners[id] = record
		}
	}
	return r
}

// recordsLocked returns each record that arrived in any way, once.
func (a *Arrived) recordsLocked() []string {
	undelivered := map[string][]string{}
	maps.Copy(undelivered, a.dead)
	maps.Copy(undelivered, a.kept)
	maps.DeleteFunc(undelivered, func(record string, _ []string) bool { return a.delivered[record] != nil })
	return slices.AppendSeq(slices.Collect(maps.Keys(a.delivered)), maps.Keys(undelivered))
}

// countDeliveries counts the repeated deliveries of one record.
func (r *Result) countDeliveries(record string, all []Delivery, excuse func(time.Time) bool) {
	if len(all) < 2 {
		return
	}
	ids := distinctIDs(all)
	r.Copies += len(ids) - 1
	r.Duplicates += len(all) - len(ids)
	for _, id := range ids {
		same := slices.DeleteFunc(slices.Clone(all), func(d Delivery) bool { return d.ID != id || d.Attempt == 0 })
		// A stalled consumer may note an earlier attempt after another consumer has noted a later
		// one. So the order does not matter: at most one delivery may claim to be the first.
		firsts := slices.DeleteFunc(slices.Clone(same), func(d Delivery) bool { return d.Attempt > 1 })
		slices.SortFunc(firsts, func(a, b Delivery) int { return a.At.Compare(b.At) })
		r.Marked += max(0, len(same)-max(1, len(firsts)))
		for i := 1; i < len(firsts); i++ {
			if excuse != nil && excuse(firsts[i-1].At) {
				r.Excused++
			} else {
				r.Unmarked = append(r.Unmarked, fmt.Sprintf("%.80s: %v", record, same))
			}
		}
	}
}

func (d Delivery) String() string {
	return fmt.Sprintf("(attempt %d at %s %s)", d.Attempt, d.At.Format("15:04:05.000"), d.From)
}

// Err returns an error for each way in which the promise is broken, with one example.
func (r Result) Err() error {
	var errs []error
	for _, wrong := range []struct {
		records []string
		what    string
	}{
		{r.Lost, "were acked, but are lost"},
		{r.Invented, "arrived, but were never sent"},
		{r.ChangedID, "changed their id"},
		{r.SharedID, "have the id of another record"},
		{r.WronglyDead, "are good, but stay dead letters"},
		{r.BadDelivered, "are bad, but were delivered"},
		{r.Unmarked, "were delivered again as a first attempt"},
	} {
		if n := len(wrong.records); n > 0 {
			errs = append(errs, fmt.Errorf("%d records %s, such as %.500q", n, wrong.what, slices.Min(wrong.records)))
		}
	}
	return errors.Join(errs...)
}

func (r Result) String() string {
	return fmt.Sprintf("%d acked, %d delivered, %d duplicates, %d dead letters, %d lost", r.Acked, r.Delivered,
		r.Duplicates, r.Dead, len(r.Lost))
}
