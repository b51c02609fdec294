package source

import (
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// One search reads at most this much.
const (
	searchRecords = 1024
	scanRecords   = 32 << 10
	searchBytes   = 16 << 20
)

// Filter selects records in a search.
type Filter func(r *record.Record, at wab.Position) bool

// Search calls visit for the first records in r, until it returns false. It returns how far it came. It may
// be called while the Batcher runs.
func (l *Log) Search(r wab.Range, visit func(one List) bool) (end wab.Position, err error) {
	return l.search(r, searchRecords, visit)
}

// Scan is like Search, and goes further. Each call must first pass the start of its segment.
func (l *Log) Scan(r wab.Range, visit func(one List) bool) (end wab.Position, err error) {
	return l.search(r, scanRecords, visit)
}

func (l *Log) search(r wab.Range, most int, visit func(one List) bool) (end wab.Position, err error) {
	reader := l.reader(r.From)
	defer reader.Close() // read-only
	var passed passedOver
	for records, bytes := 0, 0; records < most && bytes < searchBytes && !passed.isEnough(); {
		one, err := reader.Next(nil, 1, searchBytes, r.To)
		if len(one) == 0 {
			return reader.Position(), err
		}
		if !l.config.Rules.Wants(&one[0]) {
			passed.add(&one[0])
			continue
		}
		records++
		spans := spansOf(one, wab.Position{})
		spans[0].To = wab.Position{Segment: spans[0].From.Segment, Index: one[0].Index + 1}
		if !visit(List{Shard: l.number, Records: one, Spans: spans}) {
			break
		}
		bytes += len(one[0].Payload)
	}
	return reader.Position(), nil
}

// Find returns the first wanted record that a search of r meets, if any, and how far it came.
func (l *Log) Find(r wab.Range, want Filter) (found List, end wab.Position, err error) {
	end, err = l.Search(r, func(one List) bool {
		if want(&one.Records[0], one.Spans[0].From) {
			found = one
		}
		return found.Len() == 0
	})
	return found, end, err
}

// FindLast returns a wanted record at or near the end of a layout, if there is one. The last ones may be for
// other sinks, so it searches longer and longer ends.
func (l *Log) FindLast(among Layout, want Filter) (found List, err error) {
	for n := 1; ; n *= 32 {
		_, err = l.Search(wab.Range{From: among.Nth(max(among.Count()-n, 0)), To: among.End()}, func(one List) bool {
			if want(&one.Records[0], one.Spans[0].From) {
				found = one
			}
			return true
		})
		if err != nil || found.Len() > 0 || n >= among.Count() {
			return found, err
		}
	}
}
