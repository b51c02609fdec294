package route

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"hash/maphash"
	"strings"

	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// missingKey is the name of the key that the records without one share under never_overtake.
const missingKey = "(no key)"

// firstHashed is the lowest ID of a key that records have. Below it, each stream has an ID for missingKey.
const firstHashed order.ID = 1 << 16

// IsMissing reports whether an ID is that of records without a key.
func IsMissing(id order.ID) bool { return id < firstHashed }

// Keys reads the ordering keys of records. It is safe for concurrent use.
type Keys struct {
	template field.Template
	fields   *field.Reader
	open     func(*record.Record) error // may be nil
	seed     maphash.Seed
	isFixed  bool // see Config.FixedKeyIDs
}

func newKeys(checked string, open func(*record.Record) error, isFixed bool) *Keys {
	template, _ := field.Parse(checked)
	fields := field.NewReader("", "")
	return &Keys{template: template, fields: fields, open: open, seed: maphash.MakeSeed(), isFixed: isFixed}
}

// Text returns the key of a record, or "" if it has none.
func (k *Keys) Text(stored *record.Record, shard int) string {
	r := *stored
	if k.open != nil && k.open(&r) != nil {
		return "" // the sink rejects it
	}
	value := k.fields.Open(&r, shard).Value(k.template, false)
	if value.Value() == nil {
		return ""
	}
	return field.TextOf(value)
}

// Name is like Text for the status: at most 256 bytes, without control characters.
func (k *Keys) Name(stored *record.Record, shard int) string {
	return strings.Clone(sinks.CleanReason(cmp.Or(k.Text(stored, shard), missingKey)))
}

// IDOf returns the key of a record of that stream.
func (k *Keys) IDOf(r *record.Record, shard int, of Stream) order.ID {
	if !of.Rule.Keyed() {
		return 0
	}
	text := k.Text(r, shard)
	if text == "" {
		if of.Rule.Patience == order.Unlimited {
			return order.ID(of.Number + 1)
		}
		return 0
	}
	if k.isFixed {
		hash := fnv.New64a()
		fmt.Fprintln(hash, of.Number, text)
		return max(order.ID(hash.Sum64()), firstHashed)
	}
	type scoped struct {
		stream int
		text   string
	}
	return max(order.ID(maphash.Comparable(k.seed, scoped{of.Number, text})), firstHashed)
}

// IDsOf returns the key of each record, or nil if their stream keeps no order by key.
func (k *Keys) IDsOf(records []record.Record, shard int, of Stream) []order.ID {
	if !of.Rule.Keyed() {
		return nil
	}
	ids := make([]order.ID, len(records))
	for i := range records {
		ids[i] = k.IDOf(&records[i], shard, of)
	}
	return ids
}

// unmatchedAfter is how many records must lack a field of the key before that is reported.
const unmatchedAfter = 10

// Unmatched names the fields of the key that no record has had, or that records have stopped having.
func (k *Keys) Unmatched() []string { return k.fields.Unmatched(unmatchedAfter) }
