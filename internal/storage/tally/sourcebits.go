package tally

import (
	"math"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/wab/record"
)

// SourceBits is a set of sources. Bit n%64 of word n/64 stands for source n. The zero value is empty.
type SourceBits [4]uint64

// BitsOf converts a set.
func BitsOf(set record.SourceSet) (bits SourceBits) {
	for n := range math.MaxUint8 + 1 {
		if set.Has(record.Source(n)) {
			bits.Add(record.Source(n))
		}
	}
	return bits
}

// SourcesOf returns the sources that a stored cursor takes.
func SourcesOf(cursor cursorfile.State) record.SourceSet {
	var bits SourceBits
	for _, route := range cursor.Routes {
		bits.Add(record.Source(route.Source))
	}
	return bits.Set()
}

// Has reports whether source is in b.
func (b SourceBits) Has(source record.Source) bool { return b[source/64]&(1<<(source%64)) != 0 }

// With returns the union of two sets.
func (b SourceBits) With(other SourceBits) SourceBits {
	for word := range b {
		b[word] |= other[word]
	}
	return b
}

// Without returns the sources of b that other lacks.
func (b SourceBits) Without(other SourceBits) SourceBits {
	for word := range b {
		b[word] &^= other[word]
	}
	return b
}

// Within returns the sources of b that other has too.
func (b SourceBits) Within(other SourceBits) SourceBits { return b.Without(b.Without(other)) }

// IsEmpty reports whether b has no source.
func (b SourceBits) IsEmpty() bool { return b == SourceBits{} }

// Set is the inverse of BitsOf. If b is empty, the result has all sources, because no record.SourceSet is empty.
func (b SourceBits) Set() record.SourceSet {
	var sources []record.Source
	for n := range math.MaxUint8 + 1 {
		if b.Has(record.Source(n)) {
			sources = append(sources, record.Source(n))
		}
	}
	if len(sources) > math.MaxUint8 {
		return record.SourceSet{} // which needs no filter
	}
	return record.SetOf(sources...)
}

// Add adds a source to b.
func (b *SourceBits) Add(source record.Source) { b[source/64] |= 1 << (source % 64) }
