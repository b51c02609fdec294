package wab

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/internal/progress"
	"github.com/weir-agent/weir/wab/record"
)

// Errors from AppendNumbered.
var (
	// ErrOutOfOrder means that an earlier record of the writer is not stored. Resend from there.
	ErrOutOfOrder = errors.New("wab: an earlier record of this writer is not stored")
	// ErrFenced means that another instance of the writer has taken its name.
	ErrFenced = errors.New("wab: another instance of this writer has taken over")
)

// Limits of one call to AppendNumbered.
const (
	// MaxNumberedBytes limits the records, counting 8 bytes more for each, or 9 with a wide source.
	MaxNumberedBytes = 24 << 20
	// MaxProgressBytes limits the Value.
	MaxProgressBytes = progress.MaxValueBytes
)

// Writer identifies whoever numbers its records, so that the log stores each of them once however
// often it is appended. While the log is open, a writer must always use the same shard.
type Writer struct{ key progress.Key }

// NewWriter returns the writer that owner calls name. Different owners never share a writer.
func NewWriter(owner, name string) Writer {
	key := progress.Key{Owner: ownerKey(owner)}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(owner), owner, name))
	copy(key.Name[:], sum[:])
	return Writer{key}
}

func ownerKey(owner string) uint64 {
	sum := sha256.Sum256([]byte(owner))
	return binary.LittleEndian.Uint64(sum[:])
}

// Shard spreads writers evenly over n shards, and returns the one for w.
func (w Writer) Shard(n int) int { return int(binary.LittleEndian.Uint32(w.key.Name[:]) % uint32(n)) }

// Numbering gives the records of an append their numbers.
type Numbering struct {
	Writer Writer
	// First is the number of the first record, from 1. The others follow it.
	First uint64
	// Token tells instances of the writer apart. A record is taken for a repeat only if the same
	// instance stored the writer's last record.
	Token uint64
	// Oldest promises that the writer will not append a lower number. The log then accepts a gap.
	Oldest bool
	// Resent means that an earlier attempt may have stored the first record.
	Resent bool
	// Value is stored as part of the progress. A writer with a value never expires; see Shard.Progress.
	Value string
	// Naming, if it has a Name, is stored in place of Value.
	Naming Naming
}

// Progress is the state of a writer with a value.
type Progress struct {
	Writer Writer
	Number uint64 // of its last stored record
	Value  string
}

// Receipt tracks the records of one AppendNumbered. The caller must call Wait.
type Receipt struct {
	// Repeated is the number of records that were not appended, because the log has them.
	Repeated int
	// Uncertain means that the appended records may be in the log already.
	Uncertain bool

	commit *committer
	group  *group // holds the writer's last record; nil if that is on stable storage
	tier   record.Durability
	fresh  bool // this append is in that group
}

// Wait returns nil once all records are as durable as requested. After an error, resend them.
func (r *Receipt) Wait() error {
	if r.group == nil {
		return nil
	}
	r.commit.mu.Lock()
	defer r.commit.mu.Unlock()
	if r.fresh {
		return r.commit.waitLocked(r.group, r.tier)
	}
	return r.commit.awaitSyncLocked(r.group)
}

// AppendNumbered is like AppendFrom, but skips the records that the log has already, and stores the
// writer's progress in the same write as the others. After an error or a crash, the log may have the
// first few; with a Value or a Naming it has all or none.
// wab/README.md, "Progress", has the rules.
func (s *Shard) AppendNumbered(
	n Numbering, from record.Source, d record.Durability, payloads ...[]byte,
) (Receipt, error) {
	from, bytes, err := s.checkAppend(from, payloads)
	switch {
	case err != nil:
		return Receipt{}, err
	case len(payloads) == 0 || bytes > MaxNumberedBytes || len(n.Value) > MaxProgressBytes:
		return Receipt{}, fmt.Errorf("%w: a numbered append has %d records, %d bytes and a value of %d bytes",
			ErrRecordSize, len(payloads), bytes, len(n.Value))
	case n.First == 0 || n.First-1 > math.MaxUint64-uint64(len(payloads)):
		return Receipt{}, fmt.Errorf("wab: record number %d is out of range", n.First)
	}
	if err := n.Naming.check(); err != nil {
		return Receipt{}, err
	}
	s.lockToAppend(bytes)
	defer s.mu.Unlock()
	return s.commit.appendNumberedLocked(n, from, d, payloads)
}

func encodedBytes(from record.Source, payloads [][]byte) (bytes int64, err error) {
	for _, p := range payloads {
		if len(p) == 0 || len(p) > record.MaxBytes {
			return 0, fmt.Errorf("%w: got %d", ErrRecordSize, len(p))
		}
		bytes += segment.RecordBytesFrom(from, len(p))
	}
	return bytes, nil
}

// LastNumber returns the number of w's last record, or 0, once that record is on stable storage. If
// claim is not 0, it first fences all instances of w that have another token.
func (s *Shard) LastNumber(w Writer, claim uint64) (uint64, error) {
	e, _, err := s.resume(Numbering{Writer: w, Token: claim}, claim != 0)
	return e.Number, err
}

// Progress returns the owner's writers that have a value, as far as they are on stable storage. It
// includes those that used other shards.
func (s *Shard) Progress(owner string) (all []Progress) {
	for _, e := range s.log.writers.Kept(ownerKey(owner)) {
		all = append(all, Progress{Writer{e.Key}, e.Number, e.Value})
	}
	return all
}

// SetProgress stores progress that comes without records. An empty Value forgets the writer, though
// a crash soon after may bring it back. No append of these writers may be in progress. After an
// error the changes hold in memory only.
func (s *Shard) SetProgress(changes ...Progress) error {
	l := s.log
	for _, p := range changes {
		if len(p.Value) > MaxProgressBytes {
			return fmt.Errorf("wab: a progress value has %d bytes; the limit is %d", len(p.Value), MaxProgressBytes)
		}
	}
	for _, p := range changes {
		e := progress.Entry{Key: p.Writer.key, Number: p.Number, Value: p.Value, Life: progress.Kept}
		if e.Stamp = l.writers.Stamp(l.opts.Now()); p.Value == "" {
			e.Life = progress.Forgotten
		}
		l.writers.Apply(e)
	}
	return l.progress.Save(0, 0)
}

// Writers returns the number of writers whose progress the log has, and how many it has forgotten
// early because of Options.MaxWriters.
func (l *Log) Writers() (known int, displaced uint64) { return l.writers.Counts() }
