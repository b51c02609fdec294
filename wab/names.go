package wab

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/wab/internal/progress"
)

// Naming marks a writer whose name a user has chosen. The log keeps its progress and its claim however
// long it is idle, and lists it. The strings may have 8,000 bytes together.
type Naming struct {
	// Owner and Name are what Shard.Names shows. A Naming without a Name has no effect.
	Owner, Name string
	// Position is the writer's own mark for how far it has come. If it is empty, the stored one stays.
	Position string
	// CountRefused promises that the writer passes over a number only if its record was refused.
	CountRefused bool
}

// Name is the state of a writer with a Naming.
type Name struct {
	Writer      Writer
	Owner, Name string
	Last        uint64 // the number of its last stored record
	Position    string // the latest that was stored
	// Refused counts the numbers below Last that have no record, and LastRefused is the highest of them.
	Refused, LastRefused uint64
	Used                 time.Time // of its latest record or claim
}

var errWriting = errors.New("wab: the name is being written to: stop its producer first")

func (n *Naming) check() error {
	if size := len(n.Owner) + len(n.Name) + len(n.Position); size > progress.MaxNamedBytes {
		return fmt.Errorf("wab: owner, name and position have %d bytes; the limit is %d", size, progress.MaxNamedBytes)
	}
	return nil
}

// valueAfter returns the value of the entry that follows last.
func (n *Numbering) valueAfter(last progress.Entry, claim uint64) string {
	if n.Naming.Name == "" {
		return n.Value
	}
	named, known := last.Named()
	named.Owner, named.Name = n.Naming.Owner, n.Naming.Name
	named.Position = cmp.Or(n.Naming.Position, named.Position)
	named.Claim = claim
	// If the name is not known, a gap is what the log has forgotten.
	if gap := n.First > last.Number+1; gap && known && n.Naming.CountRefused {
		named.Refused += n.First - 1 - last.Number
		named.LastRefused = n.First - 1
	}
	return named.Encode()
}

func nameOf(e progress.Entry) Name {
	named, _ := e.Named()
	return Name{
		Writer: Writer{e.Key}, Owner: named.Owner, Name: named.Name, Last: e.Number, Position: named.Position,
		Refused: named.Refused, LastRefused: named.LastRefused, Used: time.Unix(0, e.Stamp),
	}
}

// Resume is like LastNumber for a writer with a Naming. It stores the claim, and n's Position if there
// is one. It returns ErrFenced for a Position if another token holds the claim.
func (s *Shard) Resume(n Numbering, claim bool) (Name, error) {
	if err := n.Naming.check(); err != nil {
		return Name{}, err
	}
	e, changed, err := s.resume(n, claim)
	if !changed {
		return nameOf(e), err
	}
	err = s.log.progress.Save(0, 0)
	if n.Naming.Position == "" {
		// A full disk must not keep a producer from starting. The housekeeper saves the claim later.
		if err != nil {
			s.claimUnsaved.Store(true)
		}
		s.faults.Record("progress", err)
		return nameOf(e), nil
	}
	return nameOf(e), err
}

// resume returns the writer's entry, and whether it has changed that in the table.
func (s *Shard) resume(n Numbering, claim bool) (e progress.Entry, changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return e, false, ErrClosed
	}
	key, table := n.Writer.key, s.log.writers
	if claim {
		table.Claim(key, n.Token, s.now())
	}
	idle := s.commit.awaitWriterLocked(key)
	e, holder := table.Get(key)
	e.Key = key
	moves := n.Naming.Position != ""
	switch {
	case n.Naming.Name == "", !claim && !moves:
		return e, false, nil
	case moves && holder != n.Token:
		return e, false, ErrFenced
	case !idle: // a new entry would outrank the one that is being written, and hide its records
		return e, false, errWriting
	}
	n.First = 0
	e.Value = n.valueAfter(e, holder)
	e.Life = progress.Kept
	e.Stamp = table.Stamp(s.now())
	table.Apply(e)
	return e, true, nil
}

// Names returns the writers of all shards that have this name, or any name if it is empty, in no
// particular order.
func (s *Shard) Names(name string) (all []Name) {
	for _, e := range s.log.writers.Named(name) {
		all = append(all, nameOf(e))
	}
	return all
}

// Forget drops the progress and the claims of writers that use the shard which Writer.Shard chooses.
// After an error, some of them may be forgotten, perhaps only until the next start.
func (l *Log) Forget(writers ...Writer) error {
	used := map[*Shard]bool{}
	for _, w := range writers {
		s := l.shardOf(w)
		if err := s.forget(w.key); err != nil {
			return err
		}
		used[s] = true
	}
	errs := []error{l.progress.Save(0, 0)}
	for s := range used {
		errs = append(errs, s.Seal()) // or a crash could bring them back from the active segment
	}
	return errors.Join(errs...)
}

func (s *Shard) forget(key progress.Key) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed
	}
	idle := s.commit.awaitWriterLocked(key)
	if !idle {
		return errWriting
	}
	s.log.writers.Apply(progress.Entry{Key: key, Stamp: s.log.writers.Stamp(s.now()), Life: progress.Forgotten})
	return nil
}
