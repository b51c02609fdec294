package backlog

import (
	"cmp"
	"iter"
	"slices"
	"sync"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/origin"
)

// Log stores a queue's records. A Backlog never calls its methods concurrently.
type Log interface {
	// Append writes records in order, and returns a result for each once it is as safe as need says. It does
	// not retain them.
	Append(records [][]byte, need Need) []Result
	// Scan calls f for the records from one place to another, both included, or to the end if to is zero.
	// A record is valid during the call. Scan skips only records that are gone for good. If it cannot
	// read one, it fails.
	Scan(from, to Pos, f func(at Result, record []byte) error) error
	// Mark notes where the newest checkpoint begins, for the next Load.
	Mark(checkpoint Pos)
	// Trim allows the log to drop the records before front.
	Trim(front Pos) error
}

// Need is how safe appended records must be.
type Need uint8

// The values of Need.
const (
	Lazy    Need = iota // losing them only causes redeliveries
	Confirm             // as safe as the store's level promises
	Sync                // on stable storage
	InOrder             // like Confirm, and none is written after one that has failed
)

// Result says where a record is, and how many bytes it adds to the log, or why it is not stored.
type Result struct {
	Pos  Pos
	Cost int64
	Err  error
}

// Options configures a Backlog.
type Options struct {
	// Window is the number of ids to keep.
	Window int
	// SlackBytes is how far a part of the log may exceed twice its live data. It must be positive.
	SlackBytes int64
	// AppendBytes is what an append adds to the log, besides its records.
	AppendBytes int64
	// TrimBytes is the least that is worth trimming.
	TrimBytes int64
	// Damages, if not nil, returns the damage that the log has skipped so far. Load needs it to tell a lost
	// message from one that was refused or trimmed.
	Damages func() []Damage
}

// Backlog is a queue's log and its index. It is safe for concurrent use.
type Backlog struct {
	encoders sync.Pool // holds one at most, and lets an idle queue lose it

	log  Log
	opts Options

	// io is held while the log is used, and guards the rest. Changes to x also need mu, which
	// is never held during I/O.
	io     sync.Mutex
	closed bool
	start  int64 // offset of the log's first record
	front  Pos   // its place
	end    int64 // offset of the next record
	saved  saved
	plan   plan
	doubts map[*page]struct{} // pages with replayed ids; see Prove

	// isLossUnsaved is true while the log lacks x.loss, and the settlements of the lost messages in unburied.
	isLossUnsaved bool
	unburied      []broker.Seq

	mu sync.Mutex
	x  index
}

var _ broker.Backlog = (*Backlog)(nil)

// New returns an empty Backlog. Call Load before its other methods.
func New(log Log, o Options) *Backlog { return &Backlog{log: log, opts: o, x: newIndex(&o)} }

// Append stores ops as broker.Store.Append does. If refuse is not nil, it may fail an op before it is
// written. A settlement leaves the index even if it fails, since its message is no longer needed.
func (b *Backlog) Append(ops []broker.Op, refuse func(broker.Op) error) []error {
	b.io.Lock()
	defer b.io.Unlock()
	step, reused := b.encoders.Get().(*encoder)
	if !reused {
		step = new(encoder)
	}
	errs, ends, need := make([]error, len(ops)), make([]int, len(ops)), Lazy
	second := b.x.lastArrival().second
	for i, op := range ops {
		if refuse != nil {
			errs[i] = refuse(op)
		}
		if errs[i] == nil {
			if op.Arrived != 0 && op.Arrived != second {
				second = op.Arrived
				step.records = append(step.records, arrivalsRecord(op.Seq, arrival{op.Seq, second}))
			}
			step.add(op)
			if op.Kind != broker.OpSettle || op.Confirmed {
				need = Confirm
			}
		}
		ends[i] = len(step.records)
	}
	if slices.ContainsFunc(ops, func(op broker.Op) bool { return op.Chained }) {
		need = InOrder
	}
	results := b.log.Append(step.records, need)
	step.reset()
	b.encoders.Put(step)
	b.mu.Lock()
	defer b.mu.Unlock()
	begin, failed := 0, false
	for i, op := range ops {
		at, err := b.wrote(results[begin:ends[i]])
		begin, errs[i] = ends[i], cmp.Or(errs[i], err)
		failed = failed || errs[i] != nil
		b.x.next = max(b.x.next, op.Seq+1)
		switch {
		case op.Kind == broker.OpAdmit && errs[i] == nil:
			b.x.add(broker.Stored{Seq: op.Seq, Message: op.Message}, at)
			b.x.arrived(arrival{op.Seq, op.Arrived})
		case op.Kind == broker.OpAttempt:
			b.x.attempted(op.Seq, op.Attempt)
		case op.Kind == broker.OpSettle:
			b.plan.churn += int64(b.x.remove(op.Seq, op.Charge))
			b.saved.since += recordWork
		}
	}
	if !failed {
		return nil
	}
	return errs
}

// wrote accounts for consecutive records, and returns their span or their first error.
func (b *Backlog) wrote(results []Result) (at span, err error) {
	if len(results) > 0 {
		at = span{from: results[0].Pos, to: results[len(results)-1].Pos, offset: b.end}
	}
	for _, r := range results {
		err = cmp.Or(err, r.Err)
		b.end += r.Cost
		b.plan.churn += r.Cost
		b.saved.since += max(r.Cost, recordWork)
	}
	return at, err
}

// Read implements broker.Backlog. It returns the rest of one page.
func (b *Backlog) Read(after broker.Seq) ([]broker.Stored, error) {
	b.io.Lock()
	defer b.io.Unlock()
	if b.closed {
		return nil, broker.ErrStoreClosed
	}
	for p := b.x.after(after); p != nil; p = b.x.after(after) {
		all, err := b.read(p)
		all = slices.DeleteFunc(all, func(m broker.Stored) bool { return m.Seq <= after })
		if err != nil || len(all) > 0 {
			return all, err
		}
	}
	return nil, nil
}

// read returns the live messages of p, oldest first, and corrects p to match them.
func (b *Backlog) read(p *page) ([]broker.Stored, error) {
	found := make([]*broker.Message, p.last-p.first+1)
	for _, s := range p.spans {
		var a Assembler
		err := b.log.Scan(s.from, s.to, func(_ Result, record []byte) error {
			r, err := Parse(record)
			if err != nil || r.Kind == KindMessage && !p.has(r.Seq) {
				a = Assembler{}
				return err
			}
			if m, whole := a.Add(&r); whole {
				found[m.Seq-p.first] = m.Message
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	all, bytes := make([]broker.Stored, 0, p.count), 0
	uncharged := 0
	for i, m := range found {
		seq := p.first + broker.Seq(i)
		if m != nil {
			all = append(all, broker.Stored{Seq: seq, Message: m, Attempts: b.x.attempts.Get(seq)})
			bytes += charge(m)
			uncharged += origin.Free(m.Origin)
		} else if p.has(seq) {
			b.x.remove(seq, 0)
			b.lose(seq)
		}
	}
	b.x.resize(p, 0, bytes-p.bytes)
	p.uncharged = uncharged
	p.inexact = false
	return all, nil
}

// Has implements broker.Backlog.
func (b *Backlog) Has(seq broker.Seq) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.x.find(seq) != nil
}

// Newest implements broker.Backlog.
func (b *Backlog) Newest(n int) broker.Seq {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range slices.Backward(b.x.pages) {
		for seq := range p.newestFirst() {
			if n--; n < 0 {
				return seq
			}
		}
	}
	return 0
}

// Summary implements broker.Backlog.
func (b *Backlog) Summary() broker.Summary {
	b.mu.Lock()
	defer b.mu.Unlock()
	return broker.Summary{
		Messages: b.x.count, Bytes: b.x.bytes, Next: b.x.next, Oldest: b.x.oldestArrival(),
		Lost: b.x.loss.total, Acknowledged: b.x.loss.acknowledged,
	}
}

// IDs implements broker.Backlog.
func (b *Backlog) IDs() iter.Seq2[broker.Seq, broker.ID] {
	b.io.Lock()
	defer b.io.Unlock()
	ids := slices.Clone(b.x.ids.sorted())
	return func(yield func(broker.Seq, broker.ID) bool) {
		for _, known := range ids {
			if !yield(known.Seq, known.ID) {
				return
			}
		}
	}
}

// SettledIDs returns the known ids of settled messages, oldest first.
func (b *Backlog) SettledIDs() []KnownID {
	b.io.Lock()
	defer b.io.Unlock()
	settled, _ := b.x.splitIDs()
	return settled
}

// State reads the whole queue into memory, for broker.Store.Load.
func (b *Backlog) State() (broker.State, error) {
	var st broker.State
	for after := broker.Seq(0); ; {
		some, err := b.Read(after)
		if err != nil {
			return broker.State{}, err
		}
		if len(some) == 0 {
			break
		}
		st.Messages, after = append(st.Messages, some...), some[len(some)-1].Seq
	}
	for _, known := range b.SettledIDs() {
		st.IDs = append(st.IDs, known.ID)
	}
	st.Next = b.Summary().Next
	return st, nil
}

// Close waits for the call that is using the log, and makes later reads fail.
func (b *Backlog) Close() {
	b.io.Lock()
	defer b.io.Unlock()
	b.closed = true
}
