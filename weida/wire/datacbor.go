package wire

// This file is the hand-written CBOR codec for DATA headers. See the package comment for why.

import (
	"encoding/binary"
	"math"
	"unicode/utf8"
)

// Major types of CBOR (RFC 8949, section 3.1).
const (
	majorUint   = 0
	majorNegint = 1
	majorBytes  = 2
	majorText   = 3
	majorArray  = 4
	majorMap    = 5
	majorTag    = 6
	majorSimple = 7

	majorShift = 5
	infoMask   = 1<<majorShift - 1
)

// Additional information of an initial byte.
const (
	infoUint8      = 24
	infoUint16     = 25
	infoUint32     = 26
	infoUint64     = 27
	infoIndefinite = 31

	simpleFalse     = 20
	simpleUndefined = 23
)

// appendHead appends an initial byte with the shortest form of its argument.
func appendHead(b []byte, major byte, v uint64) []byte {
	m := major << majorShift
	switch {
	case v < infoUint8:
		return append(b, m|byte(v))
	case v <= math.MaxUint8:
		return append(b, m|infoUint8, byte(v))
	case v <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, m|infoUint16), uint16(v))
	case v <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, m|infoUint32), uint32(v))
	}
	return binary.BigEndian.AppendUint64(append(b, m|infoUint64), v)
}

// mapWriter appends a header map whose keys are written in ascending order. The number of pairs is
// filled in at the end.
type mapWriter struct {
	b     []byte
	at    int // offset of the map's initial byte
	pairs byte
	err   error // the first error
}

// maxPairs is the largest pair count that fits in the initial byte. Only a DATA header with
// extensions can exceed it.
const maxPairs = infoUint8 - 1

func beginMap(b []byte) mapWriter {
	return mapWriter{b: append(b, majorMap<<majorShift), at: len(b)}
}

// end fills in the pair count and returns the buffer, or the first error.
func (w *mapWriter) end() ([]byte, error) {
	if w.err != nil {
		return nil, w.err
	}
	if w.pairs <= maxPairs {
		w.b[w.at] |= w.pairs
		return w.b, nil
	}
	w.b = append(w.b, 0) // make space for the count byte
	copy(w.b[w.at+2:], w.b[w.at+1:len(w.b)-1])
	w.b[w.at], w.b[w.at+1] = majorMap<<majorShift|infoUint8, w.pairs
	return w.b, nil
}

func (w *mapWriter) key(k uint64) {
	w.pairs++
	w.b = appendHead(w.b, majorUint, k)
}

func (w *mapWriter) uint(k, v uint64) {
	w.key(k)
	w.b = appendHead(w.b, majorUint, v)
}

func (w *mapWriter) text(k uint64, s string, maxBytes int) {
	if err := checkText(s, maxBytes); err != nil {
		w.fail(err)
	}
	w.key(k)
	w.b = append(appendHead(w.b, majorText, uint64(len(s))), s...)
}

func (w *mapWriter) bytes(k uint64, s string) {
	w.key(k)
	w.b = append(appendHead(w.b, majorBytes, uint64(len(s))), s...)
}

func (w *mapWriter) fail(err error) {
	if w.err == nil {
		w.err = err
	}
}

// reader decodes CBOR items from b, with bounds checks. Returned byte slices alias b.
type reader struct{ b []byte }

// head reads an initial byte and its argument. For a float, the argument is its bits. It rejects
// reserved and indefinite-length forms, tags, and values that allowedSimple excludes.
func (r *reader) head() (major byte, v uint64, err error) {
	if len(r.b) == 0 {
		return 0, 0, ErrMalformed
	}
	first := r.b[0]
	major, info := first>>majorShift, first&infoMask
	if info == infoIndefinite {
		return 0, 0, ErrIndefinite
	}
	if major == majorTag || major == majorSimple && !allowedSimple(info) {
		return 0, 0, ErrForbidden
	}
	if info < infoUint8 {
		r.b = r.b[1:]
		return major, uint64(info), nil
	}
	if info > infoUint64 {
		return 0, 0, ErrMalformed
	}
	n := 1 << (info - infoUint8)
	if len(r.b) < 1+n {
		return 0, 0, ErrMalformed
	}
	for _, c := range r.b[1 : 1+n] {
		v = v<<8 | uint64(c)
	}
	r.b = r.b[1+n:]
	return major, v, nil
}

// allowedSimple reports whether a header may contain major type 7 with this additional information:
// false, true, null, undefined, or a 32-bit or 64-bit float.
func allowedSimple(info byte) bool {
	return info >= simpleFalse && info <= simpleUndefined || info == infoUint32 || info == infoUint64
}

// typed is like head, but requires the major type want.
func (r *reader) typed(want byte) (uint64, error) {
	major, v, err := r.head()
	if err == nil && major != want {
		err = ErrValueType
	}
	return v, err
}

func (r *reader) uint() (uint64, error) { return r.typed(majorUint) }

// str reads a string of at most maxBytes bytes.
func (r *reader) str(major byte, maxBytes int) ([]byte, error) {
	n, err := r.typed(major)
	if err != nil {
		return nil, err
	}
	if n > uint64(maxBytes) {
		return nil, ErrTooLong
	}
	return r.take(major, n)
}

// take consumes an n-byte string. It checks n against the remaining input, and text for valid
// UTF-8.
func (r *reader) take(major byte, n uint64) ([]byte, error) {
	if n > uint64(len(r.b)) {
		return nil, ErrMalformed
	}
	s := r.b[:n]
	r.b = r.b[n:]
	if major == majorText && !utf8.Valid(s) {
		return nil, ErrNotUTF8
	}
	return s, nil
}

// list reads an array of at most maxItems unsigned integers.
func (r *reader) list(maxItems int) ([]uint64, error) {
	n, err := r.typed(majorArray)
	if err != nil {
		return nil, err
	}
	if n > uint64(maxItems) {
		return nil, ErrTooMany
	}
	if n > uint64(len(r.b)) {
		return nil, ErrMalformed
	}
	items := make([]uint64, n)
	for i := range items {
		if items[i], err = r.uint(); err != nil {
			return nil, err
		}
	}
	return items, nil
}

// mapReader walks the pairs of a map.
type mapReader struct {
	*reader
	left uint64
	last uint64
	any  bool
}

// pairs starts reading a map.
func (r *reader) pairs() (mapReader, error) {
	major, n, err := r.head()
	if err != nil {
		return mapReader{}, err
	}
	if major != majorMap {
		return mapReader{}, ErrNotAMap
	}
	return mapReader{reader: r, left: n}, nil
}

// next reads the next key, which must be greater than the previous one. ok is false after the last
// pair.
func (m *mapReader) next() (key uint64, ok bool, err error) {
	if m.left == 0 {
		return 0, false, nil
	}
	major, key, err := m.head()
	switch {
	case err != nil:
		return 0, false, err
	case major != majorUint:
		return 0, false, ErrKeyType
	case m.any && key <= m.last:
		return 0, false, ErrKeyOrder
	}
	m.left--
	m.last, m.any = key, true
	return key, true, nil
}

// skip skips one item of any type. It uses a counter per nesting level instead of recursion, and
// rejects nesting deeper than maxSkipDepth.
func (r *reader) skip() error {
	var left [maxSkipDepth]uint64 // items remaining in each open array or map
	depth := 0
	for {
		major, n, err := r.head()
		if err != nil {
			return err
		}
		items := uint64(0)
		switch major {
		case majorBytes, majorText:
			if _, err := r.take(major, n); err != nil {
				return err
			}
		case majorArray, majorMap:
			if n > uint64(len(r.b)) { // every item is at least one byte
				return ErrMalformed
			}
			if items = n; major == majorMap {
				items *= 2
			}
			if depth == maxSkipDepth {
				return ErrTooDeep
			}
			left[depth] = items
			depth++
		}
		if items > 0 {
			continue
		}
		if major == majorArray || major == majorMap {
			depth-- // empty container
		}
		for depth > 0 {
			if left[depth-1]--; left[depth-1] > 0 {
				break
			}
			depth--
		}
		if depth == 0 {
			return nil
		}
	}
}

// end rejects trailing bytes after the header map.
func (r *reader) end() error {
	if len(r.b) > 0 {
		return ErrTrailing
	}
	return nil
}

// checkText checks that s is valid UTF-8 of at most maxBytes bytes.
func checkText(s string, maxBytes int) error {
	switch {
	case len(s) > maxBytes:
		return ErrTooLong
	case !utf8.ValidString(s):
		return ErrNotUTF8
	}
	return nil
}
