package order

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// ID stands for one value of a Field key. It is a hash, and two values that collide merely share their order. The
// zero ID is for records without the field, unless their Patience is Unlimited: then they share a key.
type ID uint64

// Position is a record's place in its shard.
type Position struct {
	Segment, Index uint64
	// Run tells apart the letters of merged directories, whose segments can have the same number. It is 0 for a
	// record in the log, where each number occurs once.
	Run uint64
}

// logPosition can be assigned to and from wab.Position, which this package does not import.
type logPosition = struct{ Segment, Index uint64 }

// PositionOf returns the position of a record in the log.
func PositionOf(at logPosition) Position { return Position{Segment: at.Segment, Index: at.Index} }

// InLog returns the position without its run.
func (p Position) InLog() logPosition { return logPosition{Segment: p.Segment, Index: p.Index} }

// Compare orders positions as the log does.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Segment, q.Segment), cmp.Compare(p.Index, q.Index), cmp.Compare(p.Run, q.Run))
}

// Entry is an unfinished record, and what its owner knows about it.
type Entry[V any] struct {
	At    Position
	Value V
}

// Queues has the unfinished records of each key, in the order of the log. Only the first record of a queue may be
// sent. A key without records takes no memory. The zero value is empty, and it is not safe for concurrent use.
type Queues[V any] struct{ byKey map[ID][]Entry[V] }

// Len returns the number of keys.
func (q *Queues[V]) Len() int { return len(q.byKey) }

// Of returns the queue of a key. The caller may change its values, until the next Add or Remove.
func (q *Queues[V]) Of(key ID) []Entry[V] { return q.byKey[key] }

// All iterates over the queues, in no order. The caller may remove records meanwhile.
func (q *Queues[V]) All() iter.Seq2[ID, []Entry[V]] { return maps.All(q.byKey) }

// Compare orders two keys that have records by their first records.
func (q *Queues[V]) Compare(a, b ID) int { return q.byKey[a][0].At.Compare(q.byKey[b][0].At) }

// Find returns the value of a record, or nil. It is valid until the next Add or Remove.
func (q *Queues[V]) Find(key ID, at Position) *V {
	queue := q.byKey[key]
	if i, found := search(queue, at); found {
		return &queue[i].Value
	}
	return nil
}

// CountBefore returns how many records of a key are before a position.
func (q *Queues[V]) CountBefore(key ID, at Position) int {
	n, _ := search(q.byKey[key], at)
	return n
}

// Add puts a record in its place. If it is there already, Add changes nothing and returns false.
func (q *Queues[V]) Add(key ID, at Position, value V) (added bool) {
	queue := q.byKey[key]
	i, found := search(queue, at)
	if found {
		return false
	}
	if q.byKey == nil {
		q.byKey = map[ID][]Entry[V]{}
	}
	q.byKey[key] = slices.Insert(queue, i, Entry[V]{At: at, Value: value})
	return true
}

// Remove takes a record out, and returns its value. That is the zero value if the record was not there.
func (q *Queues[V]) Remove(key ID, at Position) (value V) {
	queue := q.byKey[key]
	i, found := search(queue, at)
	if !found {
		return value
	}
	value = queue[i].Value
	switch {
	case len(queue) == 1:
		delete(q.byKey, key)
	case i == 0: // the usual case, which must not move a long queue
		clear(queue[:1])
		q.byKey[key] = queue[1:]
	default:
		q.byKey[key] = slices.Delete(queue, i, i+1)
	}
	return value
}

func search[V any](queue []Entry[V], at Position) (index int, found bool) {
	return slices.BinarySearchFunc(queue, at, func(e Entry[V], at Position) int { return e.At.Compare(at) })
}

// Majority returns the key that more than half of the records have. If there is none, it returns one of the others,
// or 0 for no records.
func Majority(keys []ID) (key ID) {
	lead := 0
	for _, k := range keys {
		if lead == 0 {
			key = k
		}
		if k == key {
			lead++
		} else {
			lead--
		}
	}
	return key
}
