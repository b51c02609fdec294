package cursorfile

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
)

// Route says that a consumer takes the records of a source.
type Route struct {
	Source uint64
	// From is the first position at which the consumer still needs them. The cursor may be later.
	From segfile.Position
}

// Version 3 of a slot continues, after the ranges if there are any, with the routes of a consumer. Its
// cursor has passed the records of all other sources without delivering them. A reader that knows
// only an earlier version ignores the routes.
//
//	0  1  version: 3
//	1  2  length of the routes in bytes
//	3  .. three uvarints for each run of consecutive sources with the same From: the first source plus
//	      65,536 for each further one, and the segment and index of From
//	.  4  CRC-32C of version 1 of the slot without its checksum, and of the three fields above
const routesVersion = 3

const (
	runShift = 16
	maxRun   = 256
	// maxRoutesBytes is what a slot with all its marks has left.
	maxRoutesBytes = slotBytes - fixedBytes - MaxMarks*markBytes - 4 - 4
)

// encodeRoutes returns the routes of the slot that begins with fields, or nil if there are none.
func encodeRoutes(fields []byte, routes []Route) []byte {
	if len(routes) == 0 {
		return nil
	}
	b := []byte{routesVersion, 0, 0}
	for rest := routes; len(rest) > 0; {
		r, n := rest[0], uint64(1)
		for n < min(uint64(len(rest)), maxRun) && rest[n] == (Route{r.Source + n, r.From}) {
			n++
		}
		b = binary.AppendUvarint(b, r.Source|(n-1)<<runShift)
		b, rest = binary.AppendUvarint(binary.AppendUvarint(b, r.From.Segment), r.From.Index), rest[n:]
	}
	// Without its From, a route's records are at worst redelivered.
	if i := slices.IndexFunc(routes, func(r Route) bool { return r.From != segfile.Position{} }); i >= 0 &&
		len(b) > maxRoutesBytes {
		routes = slices.Clone(routes)
		routes[i].From = segfile.Position{}
		return encodeRoutes(fields, routes)
	}
	binary.LittleEndian.PutUint16(b[1:], uint16(len(b)-rangesHeader))
	return binary.LittleEndian.AppendUint32(b, routesChecksum(fields, b))
}

func routesChecksum(fields, routes []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(fields, table), table, routes)
}

// parseRoutes returns the routes in rest, which follows fields and their checksum. It returns none if
// they are missing or damaged.
func parseRoutes(fields, rest []byte) (routes []Route) {
	end := func() int { return rangesHeader + int(binary.LittleEndian.Uint16(rest[1:])) }
	if len(rest) >= rangesHeader && rest[0] == rangesVersion {
		rest = rest[min(end()+4, len(rest)):]
	}
	if len(rest) < rangesHeader || rest[0] != routesVersion || len(rest) < end()+4 ||
		binary.LittleEndian.Uint32(rest[end():]) != routesChecksum(fields, rest[:end()]) {
		return nil
	}
	for b := rest[rangesHeader:end()]; len(b) > 0; {
		var r Route
		for _, field := range []*uint64{&r.Source, &r.From.Segment, &r.From.Index} {
			v, n := binary.Uvarint(b)
			if n <= 0 {
				return nil
			}
			*field, b = v, b[n:]
		}
		for i := range min(r.Source>>runShift+1, maxRun) {
			routes = append(routes, Route{r.Source%(1<<runShift) + i, r.From})
		}
	}
	return routes
}

// Reroute returns the state of a consumer that takes these sources from here on. oldest is the log's
// cursor. The consumer needs the records of a source that it did not take before from oldest, and
// those of the others from where it stopped. A state without routes is taken to have had these sources.
//
// Finished ranges cover records of a gained source that the consumer has only passed over. They therefore become a
// Receipt for the sources that it keeps.
func (st State) Reroute(sources record.SourceSet, oldest segfile.Position) State {
	return st.RerouteFrom(sources, oldest, oldest)
}

// RerouteFrom is like Reroute, but the consumer needs a source that it did not take before only from join on. join must
// not be before oldest.
func (st State) RerouteFrom(sources record.SourceSet, oldest, join segfile.Position) State {
	next := st
	next.Routes = nil
	var kept []record.Source
	gains := false
	for n := range math.MaxUint8 + 1 {
		source := record.Source(n)
		if !sources.Has(source) {
			continue
		}
		r := Route{Source: uint64(source), From: oldest}
		from, taken := st.from(source)
		if taken {
			kept = append(kept, source)
		} else {
			gains = true
			r.From = join
		}
		if taken && oldest.Before(from) {
			r.From = from
		}
		if len(next.Routes) == 0 || r.From.Before(next.Next) {
			next.Next = r.From
		}
		next.Routes = append(next.Routes, r)
	}
	if gains {
		next.Receipts = append(slices.Clone(st.Receipts), Receipt{Ranges: st.Finished})
		next.Marks = nil
		next.Finished = nil
	}
	next.Receipts = keepSources(next.Receipts, kept)
	return next
}

// from returns the first position at which the records of source are needed, and whether they are.
func (st State) from(source record.Source) (segfile.Position, bool) {
	i, taken := slices.BinarySearchFunc(st.Routes, uint64(source), func(r Route, n uint64) int {
		return cmp.Compare(r.Source, n)
	})
	if taken && st.Next.Before(st.Routes[i].From) {
		return st.Routes[i].From, true
	}
	return st.Next, taken || len(st.Routes) == 0
}

// Needs reports whether a consumer in this state has yet to get the record at pos.
func (st State) Needs(source record.Source, pos segfile.Position) bool {
	from, taken := st.from(source)
	isFinished := slices.ContainsFunc(st.Finished, func(r Range) bool { return !pos.Before(r.From) && pos.Before(r.To) })
	hasReceipt := slices.ContainsFunc(st.Receipts, func(r Receipt) bool { return r.Has(source, pos) })
	return taken && !pos.Before(from) && !isFinished && !hasReceipt
}
