// Package segment is a part of package wab, which programs use instead.
//
// It encodes and decodes segment files. It does no I/O. See wab/README.md for the byte diagrams and
// the rationale.
//
//	segment  = header, { gap, group }, [ gap, footer ], rest
//	header   = 2 identical copies of 512 bytes, so that it survives one bad sector
//	group    = group header (56), records, [ progress ], padding to 8 bytes
//	record   = length and source u32, checksum u32, [ source u8 ], payload
//	footer   = 64 bytes; marks the segment as complete
//	gap      = empty, or the rest of a 512-byte sector
//	rest     = zeros, or the stale contents of a recycled file; never parses
//
// All numbers are little-endian. A zero length, count or magic is invalid.
package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
)

const (
	// Version is the format version of a segment with Header.Extended. Others have version 1.
	Version = 2
	// ProgressVersion is that of a segment with Header.Progress, and the newest that this package reads.
	ProgressVersion = 3
	// SectorBytes is the granularity of torn writes; see the disk assumptions in wab/README.md.
	SectorBytes = 512
	// HeaderBytes is the size of both header copies, and the offset of the first group.
	HeaderBytes = 2 * SectorBytes

	align          = 8
	headerUsed     = 64
	headerMagic    = "weir-seg"
	maxShards      = 1 << 16
	groupMagic     = 0x70726757 // "Wgrp"
	footerMagic    = 0x646e6557 // "Wend"
	recordOverhead = 8
)

var (
	// ErrVersion is returned for a segment that a newer weir wrote.
	ErrVersion = errors.New("segment: written in a newer format version")
	// ErrHeader is returned if neither copy of a header verifies.
	ErrHeader = errors.New("segment: both copies of the header are corrupt")
)

// Header identifies a segment.
type Header struct {
	Run      uint64 // random for each opening of the log; also part of the file name
	Shard    uint32 // below 65,536
	Number   uint64 // 1-based segment number within the shard
	Nonce    uint64 // non-zero; seeds every checksum after the header; see MakeNonce
	Created  int64  // Unix time in nanoseconds
	Extended bool   // the segment may contain packed groups and non-zero sources
	Progress bool   // its groups may end with progress, and have any source; implies Extended
}

// AppendHeader appends both copies of h, HeaderBytes in total.
func AppendHeader(dst []byte, h Header) []byte {
	var b [SectorBytes]byte
	copy(b[:], headerMagic)
	binary.LittleEndian.PutUint16(b[8:], 1)
	if h.Progress {
		binary.LittleEndian.PutUint16(b[8:], ProgressVersion)
	} else if h.Extended {
		binary.LittleEndian.PutUint16(b[8:], Version)
	}
	binary.LittleEndian.PutUint32(b[12:], h.Shard)
	binary.LittleEndian.PutUint64(b[16:], h.Number)
	binary.LittleEndian.PutUint64(b[24:], h.Run)
	binary.LittleEndian.PutUint64(b[32:], h.Nonce)
	binary.LittleEndian.PutUint64(b[40:], uint64(h.Created))
	binary.LittleEndian.PutUint32(b[headerUsed-4:], checksum(0, b[:headerUsed-4]))
	dst = append(dst, b[:]...)
	return append(dst, b[:]...)
}

// ParseHeader parses the first HeaderBytes of a segment. One valid copy is enough; damaged reports
// whether a copy failed verification. Errors wrap ErrVersion or ErrHeader.
func ParseHeader(b []byte) (h Header, damaged bool, err error) {
	bad := 0
	for i := range 2 {
		from := i * SectorBytes
		if len(b) < from+headerUsed {
			bad++
			continue
		}
		c, e := parseHeaderCopy(b[from : from+headerUsed])
		switch {
		case errors.Is(e, ErrVersion):
			return Header{}, false, e
		case e != nil:
			bad++
		default:
			h = c
		}
	}
	if bad == 2 {
		return Header{}, true, ErrHeader
	}
	return h, bad > 0, nil
}

func parseHeaderCopy(b []byte) (Header, error) {
	if string(b[:8]) != headerMagic || binary.LittleEndian.Uint32(b[headerUsed-4:]) != checksum(0, b[:headerUsed-4]) {
		return Header{}, ErrHeader
	}
	v := binary.LittleEndian.Uint16(b[8:])
	if v < 1 || v > ProgressVersion {
		return Header{}, fmt.Errorf("%w: %d, this weir reads up to %d: run the newer weir to drain it", ErrVersion,
			v, ProgressVersion)
	}
	h := Header{
		Shard:    binary.LittleEndian.Uint32(b[12:]),
		Number:   binary.LittleEndian.Uint64(b[16:]),
		Run:      binary.LittleEndian.Uint64(b[24:]),
		Nonce:    binary.LittleEndian.Uint64(b[32:]),
		Created:  int64(binary.LittleEndian.Uint64(b[40:])),
		Extended: v >= Version,
		Progress: v >= ProgressVersion,
	}
	if h.Nonce == 0 || h.Number == 0 || h.Shard >= maxShards {
		return Header{}, ErrHeader
	}
	return h, nil
}

func alignUp(n, to int64) int64 { return (n + to - 1) / to * to }

// SectorUp returns the first sector boundary at or after off.
func SectorUp(off int64) int64 { return alignUp(off, SectorBytes) }

// MakeNonce returns a nonce for a new segment. The upper half is random. The lower half ties it to
// run and number, which distinguishes it from stale nonces in a recycled file.
func MakeNonce(random, run, number uint64) uint64 {
	var b [20]byte
	upper := uint32(random) | 1
	binary.LittleEndian.PutUint32(b[0:], upper)
	binary.LittleEndian.PutUint64(b[4:], run)
	binary.LittleEndian.PutUint64(b[12:], number)
	return uint64(upper)<<32 | uint64(checksum(0, b[:]))
}

// FindNonce recovers the nonce of a segment that lost its header, from the footer or the first
// group. The file must not have been recycled. A nonce is accepted only if the checksum it seeds
// verifies.
func FindNonce(firstGroup, end []byte, size int64) (uint64, bool) {
	if len(end) >= FooterBytes {
		b := end[len(end)-FooterBytes:]
		nonce := binary.LittleEndian.Uint64(b[8:])
		if _, ok := ParseFooter(b, nonce, size-FooterBytes); ok && nonce != 0 {
			return nonce, true
		}
	}
	if len(firstGroup) >= GroupHeaderBytes {
		nonce := binary.LittleEndian.Uint64(firstGroup[8:])
		if _, ok := parseGroupHeader(firstGroup, nonce, seedOf(nonce), HeaderBytes, size); ok && nonce != 0 {
			return nonce, true
		}
	}
	return 0, false
}

// SearchNonce recovers the nonce of a segment that lost its header, from any group header or footer
// in b. b starts at file offset off, a multiple of 8, and size is the file size. A nonce is
// accepted only if it matches run and number and the checksum it seeds verifies.
func SearchNonce(b []byte, off, size int64, run, number uint64) (uint64, bool) {
	for at := 0; at+GroupHeaderBytes <= len(b); at += align {
		if !isGroup(b[at:]) && binary.LittleEndian.Uint32(b[at:]) != footerMagic {
			continue
		}
		nonce := binary.LittleEndian.Uint64(b[at+8:])
		if nonce != MakeNonce(nonce>>32, run, number) {
			continue
		}
		if _, ok := parseGroupHeader(b[at:], nonce, seedOf(nonce), off+int64(at), size); ok {
			return nonce, true
		}
		if _, ok := ParseFooter(b[at:], nonce, off+int64(at)); ok {
			return nonce, true
		}
	}
	return 0, false
}
