package chaos

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// processed is a line of a consumer's log.
type processed struct {
	n       uint64
	attempt uint64
	at      time.Time
}

// ledger records where every record ended up.
type ledger struct {
	acked       []uint64
	processed   map[string][]processed // by record id
	queued      map[uint64]bool        // in the broker
	dead        map[uint64]bool        // dead letters
	wronglyDead []uint64               // non-poison records that weir dead-lettered
	dropped     int                    // duplicates dropped by id
	wasFull     func(time.Time) bool   // reports whether the broker's disk was full; nil means never
}

// verdict is the result of evaluating a ledger.
type verdict struct {
	acked, processed, queued, dead, dropped int
	lost, wronglyDead                       []uint64
	marked                                  int // redeliveries marked with an attempt above 1
	// excused counts redeliveries that are unmarked because a full disk kept the broker from
	// storing the attempt.
	excused  int
	unmarked []uint64 // all other unmarked redeliveries
	twice    int      // extra ids per record number, as when a producer resends an unacked record
	poisoned []uint64 // poison records that were processed
}

// evaluate looks for lost, duplicated and misrouted records.
func (l *ledger) evaluate() verdict {
	v := verdict{
		acked: len(l.acked), queued: len(l.queued), dead: len(l.dead), dropped: l.dropped, wronglyDead: l.wronglyDead,
	}
	ids := map[uint64]int{}
	for _, times := range l.processed {
		slices.SortFunc(times, func(a, b processed) int { return a.at.Compare(b.at) })
		n := times[0].n
		ids[n]++
		if isPoison(n) {
			v.poisoned = append(v.poisoned, n)
		}
		// A stalled consumer may log an earlier attempt after another consumer has logged a later
		// one. So ignore the order, and check that at most one delivery claims to be the first.
		firsts := slices.DeleteFunc(slices.Clone(times), func(p processed) bool { return p.attempt > 1 })
		for i := 1; i < len(firsts); i++ {
			if l.wasFull != nil && l.wasFull(firsts[i-1].at) {
				v.excused++
			} else {
				v.unmarked = append(v.unmarked, n)
			}
		}
		v.marked += len(times) - max(1, len(firsts))
	}
	v.processed = len(ids)
	for _, count := range ids {
		v.twice += count - 1
	}
	for _, n := range l.acked {
		if ids[n] == 0 && !l.queued[n] && !l.dead[n] {
			v.lost = append(v.lost, n)
		}
	}
	return v
}

// read loads the producers' and consumers' files.
func (l *ledger) read(dir string) error {
	l.processed = map[string][]processed{}
	for _, kind := range []struct {
		pattern string
		line    func(text []byte) error
	}{{"acked-*", l.readAcked}, {"processed-*", l.readProcessed}} {
		files, err := filepath.Glob(filepath.Join(dir, kind.pattern))
		if err != nil {
			return fmt.Errorf("chaos: %w", err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return fmt.Errorf("chaos: %w", err)
			}
			// A killed process may have left a partial last line.
			for line := range bytes.Lines(text[:bytes.LastIndexByte(text, '\n')+1]) {
				if err := kind.line(line); err != nil {
					return fmt.Errorf("chaos: %s: %q: %w", file, line, err)
				}
			}
		}
	}
	return nil
}

// readDeadLetters parses the output of weir deadletter export.
func (l *ledger) readDeadLetters(export []byte) error {
	for line := range bytes.Lines(export) {
		var letter struct {
			Payload string `json:"payload"`
		}
		if err := json.Unmarshal(line, &letter); err != nil {
			return fmt.Errorf("chaos: parse dead letter: %w", err)
		}
		n, err := numberOf([]byte(letter.Payload))
		if err != nil {
			return err
		}
		l.dead[n] = true
		if !isPoison(n) {
			l.wronglyDead = append(l.wronglyDead, n)
		}
	}
	return nil
}

func (l *ledger) readAcked(line []byte) error {
	var n uint64
	_, err := fmt.Sscanf(string(line), "%d\n", &n)
	l.acked = append(l.acked, n)
	return err
}

func (l *ledger) readProcessed(line []byte) error {
	var p processed
	var nano int64
	var id string
	_, err := fmt.Sscanf(string(line), "%d %d %d %s\n", &p.n, &p.attempt, &nano, &id)
	p.at = time.Unix(0, nano)
	l.processed[id] = append(l.processed[id], p)
	return err
}
