package broker

import (
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/weida/internal/seqmap"
)

const (
	// MessageCharge is the fixed overhead in bytes charged per message, so that empty messages are
	// not free.
	MessageCharge = 256
	// HeldGrants limits the grants that a queue keeps for subscriptions that do not exist yet.
	HeldGrants = 64
	// MaxSubscriptions limits the subscriptions per queue.
	MaxSubscriptions = 4096

	// DefaultWindow is the default of Config.Window, and of the number of ids that stores keep.
	DefaultWindow = 65536

	defaultBytes         = 8 << 20
	defaultMaxUnsettled  = 256
	defaultCacheBytes    = 8 << 20
	defaultMaxRetryDelay = time.Minute
)

var (
	// ErrFull means that the message would exceed the queue's byte limit.
	ErrFull = errors.New("broker: the queue is full")
	// ErrRetired means that the queue no longer admits messages.
	ErrRetired = errors.New("broker: the queue is retired")
	// ErrConfig means that a configuration or a State is invalid.
	ErrConfig = errors.New("broker: configuration")
	// ErrSubscriptions means that the queue has reached MaxSubscriptions.
	ErrSubscriptions = errors.New("broker: too many subscriptions")
)

// Config configures a queue. The zero value is usable.
type Config struct {
	// Bytes limits the total charge of all messages, including unsettled deliveries; default 8 MiB.
	// Messages loaded from the store count against it but are never refused.
	Bytes int
	// MaxUnsettled limits the unsettled deliveries per subscription; default 256, or 16384 for a hub. A
	// negative value disables delivery.
	MaxUnsettled int
	// MaxAttempts is the number of failed deliveries after which a message is dead-lettered; 0
	// means no limit.
	MaxAttempts uint64
	// Window is the number of ids remembered for deduplication; default 65536. A negative value
	// disables deduplication.
	Window int
	// CacheBytes applies to a Broker with a PagedStore, and is 8 MiB by default. The queue keeps in memory
	// about this much of the messages that wait for a subscription, as much of those that are unsettled,
	// and half as much for each subscription that is slow to receive.
	CacheBytes int
	// RetryDelay applies to a Broker. It is how long a message waits after its first failed delivery, while
	// others pass; 0 means that it returns at once. The wait doubles with each failure up to MaxRetryDelay,
	// by default a minute. If MaxUnsettled is 1, nothing passes on the way to a sole consumer. With a credit
	// of 1, nothing passes during the first six waits, if they are shorter than a minute.
	RetryDelay, MaxRetryDelay time.Duration
	// SettleTimeout applies to a Broker. It is how long a consumer may take over its oldest delivery before
	// the queue takes that back; 0 means no limit.
	SettleTimeout time.Duration
}

func (c Config) withDefaults() (Config, error) {
	if c.Bytes < 0 || c.CacheBytes < 0 {
		return c, fmt.Errorf("%w: Bytes and CacheBytes must not be negative", ErrConfig)
	}
	if min(c.RetryDelay, c.MaxRetryDelay, c.SettleTimeout) < 0 {
		return c, fmt.Errorf("%w: RetryDelay, MaxRetryDelay and SettleTimeout must not be negative", ErrConfig)
	}
	if c.MaxRetryDelay == 0 {
		c.MaxRetryDelay = defaultMaxRetryDelay
	}
	if c.CacheBytes == 0 {
		c.CacheBytes = defaultCacheBytes
	}
	if c.Bytes == 0 {
		c.Bytes = defaultBytes
	}
	if c.MaxUnsettled == 0 {
		c.MaxUnsettled = defaultMaxUnsettled
	}
	if c.Window == 0 {
		c.Window = DefaultWindow
	}
	return c, nil
}

// state is a stage in a message's life: pending → ready → assigned → out, and then gone, dead,
// ready again, or delayed → due → assigned.
type state uint8

const (
	pending  state = iota // not yet stored
	ready                 // waiting for a consumer
	assigned              // has a subscription; the attempt is being stored
	out                   // delivered but not settled
	delayed               // its last attempt failed, and it waits for Config.RetryDelay
	due                   // its delay is over, and it waits for a consumer
	moving                // claimed by a move or a purge
	dead                  // waiting to move to the dead-letter queue
	gone                  // settled, refused or paged out; stays in Queue.all until that is compacted
)

// waits reports whether a message is stored, and nobody has it.
func (s state) waits() bool { return s == ready || s == delayed || s == due }

// leaves reports whether a message is on its way to another queue.
func (s state) leaves() bool { return s == dead || s == moving }

type entry struct {
	seq      Seq
	message  *Message
	attempts uint64        // deliveries so far
	excused  uint64        // those that do not count towards MaxAttempts
	state    state         // changed only by setState
	sub      *subscription // set while assigned or out; nil if the subscription has ended
	slot     int           // index in sub.unsettled, or in Queue.delays
	number   uint64        // its place among the deliveries while assigned or out, or in Queue.due
	arrived  int64         // as Op.Arrived; 0 if it was loaded
	unsent   int           // its part of sub.unsent
}

// counted returns the attempts that count towards MaxAttempts. The store keeps this number.
func (e *entry) counted() uint64 { return e.attempts - e.excused }

// Queue is the state machine of one queue. It is not safe for concurrent use.
type Queue struct {
	config    Config
	hubWindow int // Config.MaxUnsettled for a consumer that takes batches
	next      Seq
	all       []*entry // sorted by seq
	bySeq     seqmap.Map[Seq, *entry]
	count     [gone + 1]int // number of entries in each state
	bodies    [gone + 1]int // bytes of their bodies that are in memory
	bytes     int           // total charge
	paging
	retries
	clock       func() time.Time // nil unless a Broker serves the queue
	assignments uint64           // so far
	ids         window
	subs        []*subscription // sorted by key
	last        Key             // subscription that got the latest delivery
	more        bool            // deliver reached maxScan
	resume      Key             // where deliver resumes if more is set
	held        []grant         // oldest first
	ops         []Op            // for the next step
	retryOps    []Op            // settlements that failed to store; retried with the next step
	inFlight    []Op            // the step being stored
	effects     Effects         // for the next Done
	retired     Retirement
	closing     bool // Retire was called
	paused      bool // deliveries have stopped
}

// NewQueue returns a queue with the state loaded from a store. Messages that have already reached
// MaxAttempts become dead letters immediately.
func NewQueue(c Config, st State) (*Queue, error) { return loadQueue(c, st, 0) }

// loadQueue is like NewQueue, but excuses up to excused attempts of each message.
func loadQueue(c Config, st State, excused uint64) (*Queue, error) {
	hubWindow := cmp.Or(c.MaxUnsettled, hubUnsettled)
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	q := &Queue{config: c, next: max(st.Next, 1), ids: newWindow(c.Window)}
	q.hubWindow = hubWindow
	for _, id := range st.IDs {
		q.ids.add(id, 0)
	}
	last := Seq(0)
	for _, m := range st.Messages {
		if m.Seq <= last || m.Seq >= q.next || m.Message == nil {
			return nil, fmt.Errorf("%w: message %d after %d, next %d", ErrConfig, m.Seq, last, q.next)
		}
		last = m.Seq
		e := &entry{seq: m.Seq, message: m.Message, attempts: m.Attempts, excused: min(excused, m.Attempts)}
		q.insert(e)
		q.putBack(e)
	}
	return q, nil
}

func (q *Queue) setState(e *entry, to state) {
	if e.state == delayed {
		heap.Remove(&q.delays, e.slot)
	}
	q.count[e.state]--
	q.count[to]++
	q.bodies[e.state] -= len(e.message.Body)
	q.bodies[to] += len(e.message.Body)
	e.state = to
}

func (q *Queue) insert(e *entry) {
	q.all = append(q.all, e)
	q.track(e)
	q.bytes += e.message.charge()
	q.ids.add(e.message.KnownID(), e.seq)
}

func (q *Queue) track(e *entry) {
	q.count[e.state]++
	q.bodies[e.state] += len(e.message.Body)
	q.bySeq.Set(e.seq, e)
}

// remove deletes a message. Its id stays in the deduplication window.
func (q *Queue) remove(e *entry) {
	q.bytes -= e.message.charge()
	q.forget(e)
}

// forget drops a message from memory.
func (q *Queue) forget(e *entry) {
	q.setState(e, gone)
	q.bySeq.Delete(e.seq)
	e.message = nil
	if q.count[gone]*2 > len(q.all) {
		q.dropGone()
	}
}

func (q *Queue) dropGone() {
	q.all = slices.DeleteFunc(q.all, func(e *entry) bool { return e.state == gone })
	q.count[gone], q.bodies[gone] = 0, 0
}

// Free returns the free capacity in bytes, or -1 if the queue is retired. It is also negative if
// the queue was loaded with more than its limit.
func (q *Queue) Free() int {
	if q.closing {
		return -1
	}
	return q.config.Bytes - q.bytes
}

// Room returns the size of the largest body that currently fits along with m's metadata. If it is
// negative, the message can be refused unread.
func (q *Queue) Room(m *Message) int {
	return q.Free() - (m.charge() - len(m.Body))
}

// Admit adds a message and returns its seq. A later Done reports the outcome under that seq.
//
// If the id is known, duplicate is true and the message is not added. If the original is still
// being stored, seq is the original's, and the two share its outcome. Otherwise seq is 0 and the
// duplicate can be confirmed immediately.
//
// Admit fails with ErrFull or ErrRetired.
func (q *Queue) Admit(m *Message) (seq Seq, duplicate bool, err error) {
	if q.closing {
		return 0, false, ErrRetired
	}
	if first, known := q.findOriginal(m); known {
		return q.seqIfPending(first), true, nil
	}
	return q.admit(m)
}

// AdmitDead is like Admit for a dead letter from another queue. The message is a duplicate only if
// a live message has the same id. Settled and dead messages do not count, because two queues can be
// each other's dead-letter queue, so a message can legitimately return.
func (q *Queue) AdmitDead(m *Message) (seq Seq, duplicate bool, err error) {
	if q.closing {
		return 0, false, ErrRetired
	}
	if first, known := q.findOriginal(m); known {
		if q.stays(first) {
			return q.seqIfPending(first), true, nil
		}
	}
	return q.admit(m)
}

// stays reports whether a message is in the queue, and not on its way to another.
func (q *Queue) stays(seq Seq) bool {
	if e := q.bySeq.Get(seq); e != nil {
		return !e.state.leaves()
	}
	return q.isCold(seq)
}

// findOriginal looks for m in the deduplication window. A message that was stored without
// Message.Known is there under its plain id, and matches whoever sends that id. A sender cannot add
// such an entry, because its messages always get Known.
func (q *Queue) findOriginal(m *Message) (Seq, bool) {
	if seq, known := q.ids.find(m.KnownID()); known {
		return seq, true
	}
	return q.ids.find(m.ID)
}

// seqIfPending returns seq if its message is not yet stored, and otherwise 0.
func (q *Queue) seqIfPending(seq Seq) Seq {
	if e := q.bySeq.Get(seq); e != nil && e.state == pending {
		return seq
	}
	return 0
}

func (q *Queue) admit(m *Message) (seq Seq, duplicate bool, err error) {
	if q.Room(m) < len(m.Body) {
		return 0, false, ErrFull
	}
	e := &entry{seq: q.next, message: m, state: pending}
	if q.clock != nil {
		e.arrived = q.clock().Unix()
	}
	q.next++
	q.insert(e)
	q.ops = append(q.ops, Op{Kind: OpAdmit, Seq: e.seq, Message: m, Arrived: e.arrived})
	return e.seq, false, nil
}

// Settle removes a message that a consumer has processed or the dead-letter queue has accepted. A
// requeued message can be settled too, because the close of a link may overtake an earlier report.
// Settle returns false if the message is already gone or was never delivered.
func (q *Queue) Settle(seq Seq) bool {
	e := q.bySeq.Get(seq)
	if e == nil || e.state == pending || e.attempts == 0 {
		return false
	}
	if e.state == out {
		q.retired.Settled++
	}
	if e.state == assigned && e.sub != nil {
		e.sub.delivered-- // it will never be written
	}
	e.unassign()
	op := Op{Kind: OpSettle, Seq: seq}
	if q.backlog != nil {
		op.Charge = e.message.charge()
	}
	q.remove(e)
	q.ops = append(q.ops, op)
	q.scan()
	return true
}

// Requeue records that the given delivery attempt ended without a Processed report, and returns the
// message to its original position, or delays it by Config.RetryDelay. If that attempt is no longer
// outstanding, Requeue does nothing and returns false.
func (q *Queue) Requeue(seq Seq, attempt uint64) bool {
	e := q.bySeq.Get(seq)
	if e == nil || e.state != out || e.attempts != attempt {
		return false
	}
	q.requeue(e)
	q.scan()
	return true
}

// outstanding reports whether d is still waiting for its consumer's report.
func (q *Queue) outstanding(d Delivery) bool {
	e := q.bySeq.Get(d.Seq)
	return e != nil && e.state == out && e.attempts == d.Attempt
}

// excuse takes back the outstanding deliveries of some subscriptions, and returns their number. Only that
// of begun counts as failed. The caller ends or suspends the subscriptions before the next scan.
func (q *Queue) excuse(match func(Key) bool, begun Seq) (n uint64) {
	for _, s := range q.subs {
		if !match(s.key) {
			continue
		}
		for _, e := range slices.Clone(s.unsettled) {
			if e.state != out {
				continue
			}
			n++
			if e.seq == begun {
				q.requeue(e)
				continue
			}
			e.excused++
			q.takeBack(e)
			q.putBack(e)
		}
	}
	return n
}

// requeue ends an outstanding delivery that has failed.
func (q *Queue) requeue(e *entry) {
	e.sub.hasReturned = true
	q.takeBack(e)
	q.retryLater(e)
}

func (q *Queue) takeBack(e *entry) {
	e.unassign()
	if q.closing {
		q.retired.Requeued++
	}
}

func (q *Queue) outOfAttempts(e *entry) bool {
	return q.config.MaxAttempts > 0 && e.counted() >= q.config.MaxAttempts
}

// Failed records that a delivery could not be written. The delivery counts neither as an attempt
// nor against the credit, and the subscription is skipped until the queue's next event. Failed does
// nothing if that attempt is no longer outstanding.
func (q *Queue) Failed(seq Seq, attempt uint64) {
	e := q.bySeq.Get(seq)
	if e == nil || e.state != out || e.attempts != attempt {
		return
	}
	e.attempts--
	if sub := e.sub; sub != nil {
		sub.delivered--
		sub.failed = true
	}
	e.unassign()
	q.putBack(e)
	q.deliver()
}

// putBack marks a message as ready, or as dead if it has reached MaxAttempts.
func (q *Queue) putBack(e *entry) {
	if q.outOfAttempts(e) {
		q.markDead(e)
		return
	}
	q.setState(e, ready)
	for _, s := range q.subs {
		s.scannedTo = min(s.scannedTo, e.seq-1)
	}
}

// markDead hands a message over for the dead-letter queue.
func (q *Queue) markDead(e *entry) {
	q.setState(e, dead)
	q.limitUnsettled(e)
	q.effects.Dead = append(q.effects.Dead, Delivery{Seq: e.seq, Attempt: e.attempts, Message: e.message})
}

// reject makes a dead letter of d's message, unless d is no longer outstanding.
func (q *Queue) reject(d Delivery) {
	if !q.outstanding(d) {
		return
	}
	e := q.bySeq.Get(d.Seq)
	q.takeBack(e)
	q.markDead(e)
	q.scan()
}

// unassign removes e from its subscription's unsettled deliveries.
func (e *entry) unassign() {
	if s := e.sub; s != nil {
		end := len(s.unsettled) - 1
		s.unsettled[e.slot] = s.unsettled[end]
		s.unsettled[e.slot].slot = e.slot
		s.unsettled[end] = nil
		s.unsettled = s.unsettled[:end]
		s.unsent -= e.unsent
		e.sub, e.unsent = nil, 0
	}
}

// Peeked is a message returned by Peek.
type Peeked struct {
	Seq      Seq
	Attempts uint64
	Out      bool // delivered but not settled
	Dead     bool
	Message  *Message
	Delayed  bool // waiting for Config.RetryDelay
}

// peeked describes e, whose whole message is m.
func (e *entry) peeked(m *Message) Peeked {
	return Peeked{
		Seq: e.seq, Attempts: e.attempts, Message: m,
		Out: e.state == assigned || e.state == out, Dead: e.state == dead, Delayed: e.state == delayed,
	}
}

// Peek returns up to limit stored messages with a seq greater than after, oldest first, without
// removing them.
func (q *Queue) Peek(after Seq, limit int) []Peeked {
	i, _ := slices.BinarySearchFunc(q.all, after+1, func(e *entry, seq Seq) int { return cmp.Compare(e.seq, seq) })
	var found []Peeked
	for _, e := range q.all[i:] {
		if len(found) >= limit {
			break
		}
		if e.state != gone && e.state != pending {
			found = append(found, e.peeked(e.message))
		}
	}
	return found
}

// Newest returns the seq to pass to Peek to get the newest n messages.
func (q *Queue) Newest(n int) Seq {
	for i := len(q.all) - 1; i >= 0; i-- {
		if e := q.all[i]; e.state != gone && e.state != pending {
			if n--; n < 0 {
				return e.seq
			}
		}
	}
	return 0
}

// Stats is a snapshot of a queue.
type Stats struct {
	Messages  int // all messages in the queue
	Unsettled int // those delivered but not settled
	Dead      int // those waiting to move to the dead-letter queue
	Bytes     int // total charge
	Consumers int // subscriptions
}

// Stats returns the state of the queue.
func (q *Queue) Stats() Stats {
	return Stats{
		Messages: q.bySeq.Len() + q.cold, Unsettled: q.count[assigned] + q.count[out], Dead: q.count[dead],
		Bytes: q.bytes, Consumers: len(q.subs),
	}
}

// oldestArrival returns when the oldest message arrived, as Summary.Oldest does.
func (q *Queue) oldestArrival() int64 {
	hasStored := q.Stats().Messages > q.count[pending]
	if q.backlog != nil && hasStored {
		return q.backlog.Summary().Oldest
	}
	for _, e := range q.all {
		if e.state != gone {
			return e.arrived
		}
	}
	return 0
}

// Retirement counts the outcomes of deliveries since Retire.
type Retirement struct {
	Settled   int // settled since Retire
	Unsettled int // still outstanding at the deadline, and put back
	Requeued  int // returned unprocessed before the deadline
}

// Retire makes the queue refuse new messages. It continues to deliver under the existing credit.
func (q *Queue) Retire() {
	if !q.closing {
		q.closing = true
		q.retired = Retirement{}
	}
}

// EndRetire completes a retirement: it stops delivery and puts unsettled deliveries back.
func (q *Queue) EndRetire() Retirement {
	q.Retire()
	q.paused = true
	for _, e := range q.all {
		switch e.state {
		case out:
			q.retired.Unsettled++
			e.excused++ // the queue is stopping, which is not the message's fault
		case assigned:
			e.attempts-- // never written
		default:
			continue
		}
		e.unassign()
		q.putBack(e)
	}
	return q.retired
}
