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
			bits[n/64] |= 1 << (n % 64)
		}
	}
	return bits
}

// SourcesOf returns the sources that a stored cursor takes.
func SourcesOf(cursor cursorfile.State) record.SourceSet {
	if len(cursor.Routes) > math.MaxUint8 {
		return record.SourceSet{} // all
	}
	var sources []record.Source
	for _, route := range cursor.Routes {
		sources = append(sources, record.Source(route.Source))
	}
	return record.SetOf(sources...)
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
