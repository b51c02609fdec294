// Package positions writes and reads the header that names the records of a batch by their places in
// the log. docs/sinks/http.md, "Deduplication", specifies it.
package positions

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
)

// Header is the name of the header.
const Header = "Weir-Positions"

// Position is the place of one record in the log.
type Position struct {
	Segment string
	Index   uint64
}

// List is a sequence of positions. The zero value is empty.
type List struct{ runs []run }

// run is the records first to last of a segment, inclusive.
type run struct {
	segment     string
	first, last uint64
}

// Add appends a position.
func (l *List) Add(segment string, index uint64) {
	if len(l.runs) > 0 {
		latest := &l.runs[len(l.runs)-1]
		if latest.last+1 == index && latest.segment == segment {
			latest.last = index
			return
		}
	}
	l.runs = append(l.runs, run{segment, index, index})
}

// String returns the value of the header.
func (l *List) String() string {
	var text []byte
	for i, r := range l.runs {
		if i > 0 && r.segment == l.runs[i-1].segment {
			text = append(text, ',')
		} else {
			// The log's own addresses need no escaping, but a program may deliver records of its own.
			address := url.URL{Path: r.segment}
			text = append(text, " "+address.EscapedPath()+"="...)
		}
		text = strconv.AppendUint(text, r.first, 10)
		if r.last > r.first {
			text = strconv.AppendUint(append(text, '-'), r.last, 10)
		}
	}
	return strings.TrimPrefix(string(text), " ")
}

// Parse returns the positions in the value of a header, which must name exactly count records.
func Parse(value string, count int) ([]Position, error) {
	var all []Position
	for group := range strings.FieldsSeq(value) {
		at := strings.LastIndexByte(group, '=')
		if at < 0 {
			return nil, fmt.Errorf("%s: %.60q is not SEGMENT=INDEXES", Header, group)
		}
		segment, err := url.PathUnescape(group[:at])
		if err != nil {
			return nil, fmt.Errorf("%s: %w", Header, err)
		}
		for text := range strings.SplitSeq(group[at+1:], ",") {
			first, last, ok := parseRange(text)
			if !ok {
				return nil, fmt.Errorf("%s: %.60q is neither an index nor a range like 1-20", Header, text)
			}
			if last-first >= uint64(count-len(all)) {
				return nil, fmt.Errorf("%s names more than the %d records of the body", Header, count)
			}
			for i := range last - first + 1 {
				all = append(all, Position{segment, first + i})
			}
		}
	}
	if len(all) < count {
		return nil, fmt.Errorf("%s names %d records, and the body has %d", Header, len(all), count)
	}
	return all, nil
}

func parseRange(text string) (first, last uint64, ok bool) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, err := strconv.ParseUint(from, 10, 64)
	if err != nil {
		return 0, 0, false
	}
	last, err = strconv.ParseUint(to, 10, 64)
	return first, last, err == nil && first <= last
}
