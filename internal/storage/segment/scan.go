package segment

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/weir-agent/weir/wab/record"
)

// Kind is the type of an Item.
type Kind uint8

const (
	// End means that the scan reached the limit with every byte accounted for.
	End Kind = iota
	// Record is a verified record.
	Record
	// Damage is a range that was written but fails verification. The scan continues after it.
	Damage
	// Complete is the footer. Nothing follows it.
	Complete
	// Tail means that nothing verifies from here to the limit. It may be unwritten space, a torn
	// group, or damage to the last groups.
	Tail
	// Locked is a group whose encryption key is not configured. The next call retries it.
	Locked
)

// Item is one result of a scan.
type Item struct {
	Kind   Kind
	Off    int64  // file offset
	Len    int64  // length in bytes
	Index  uint64 // Record: its index; Damage: the first index that is missing
	Lost   uint64 // Damage: how many indexes are missing; may be 0
	Reason string // Damage, Locked: a description
	// Durable is set on Damage if a later group or the footer proves that the bytes were synced.
	Durable bool
	// Begun is set on a Tail that starts with part of a group of this segment, and on Damage if the limit
	// cuts the group that starts there.
	Begun   bool
	Payload []byte // Record: aliases the input of Next or the scanner's buffer
	Time    int64  // Record: append time of its group, Unix nanoseconds; 0 if the header is damaged
	Source  record.Source
	Footer  Footer // Complete
	Key     uint32 // Locked: the id of the key
}

const (
	// searchBytes limits how far the scanner searches for a record after a damaged length.
	searchBytes = 1 << 20
	// searchSumBytes limits how many bytes that search checksums.
	searchSumBytes = 32 << 20
	// searchIndexes limits how many records that search can skip.
	searchIndexes = 256
)

type scanState uint8

const (
	between  scanState = iota // at the end of a group
	inGroup                   // in a group whose header verifies
	inPacked                  // in a packed group; its records are in plain
	salvage                   // reading valid records after a damaged group header
	resync                    // looking for the next group
)

// Scanner decodes a segment sequentially. It does no I/O: the caller supplies the bytes. The zero
// value is not usable.
type Scanner struct {
	// Codec unpacks groups. It may be nil.
	Codec *Codec
	// Progress, if not nil, is called with the progress at the end of a group. b is valid during the call.
	Progress func(b []byte)

	nonce uint64
	seed  uint32
	limit int64

	state scanState
	off   int64  // file offset of the next byte
	next  uint64 // expected index of the next record

	end  int64 // inGroup: end of the body
	last uint64
	time int64

	boundary     int64 // where the last search for a group began
	boundaryNext uint64

	from  int64 // resync: where the search began
	begun bool

	durable int64 // highest synced offset in any group header so far

	plain []byte // inPacked: the unpacked records; plain[at:] is unread
	at    int
	// unpacked is true if plain is valid. Otherwise the whole group is damaged.
	unpacked   bool
	skipLocked bool
}

// NewScanner returns a scanner for the range [off, limit). off must be a group boundary, and next
// is the index of the record there.
func NewScanner(nonce uint64, off int64, next uint64, limit int64) *Scanner {
	return &Scanner{nonce: nonce, seed: seedOf(nonce), off: off, next: next, limit: limit}
}

// GiveUp makes the scanner treat the Locked group it just returned as damage.
func (s *Scanner) GiveUp() { s.skipLocked = true }

// Offset returns the file offset at which the input to Next must start.
func (s *Scanner) Offset() int64 { return s.off }

// Index returns the expected index of the next record.
func (s *Scanner) Index() uint64 { return s.next }

// Limit returns the offset at which the scan ends.
func (s *Scanner) Limit() int64 { return s.limit }

// Durable returns the offset up to which the groups scanned so far prove that the file was synced.
func (s *Scanner) Durable() int64 { return s.durable }

// Boundary returns the end of the group before the current one, and the index that follows it.
func (s *Scanner) Boundary() (off int64, next uint64) { return s.boundary, s.boundaryNext }

// SetLimit raises the limit. In a file that is being written, limit must be a group boundary.
func (s *Scanner) SetLimit(limit int64) { s.limit = max(s.limit, limit) }

// Skip moves the scanner to off, where the next record has index next.
func (s *Scanner) Skip(off int64, next uint64) {
	s.off, s.next, s.state = off, next, between
}

// Next decodes the next item from b, which must start at Offset. If b is too short, Next instead
// returns the number of bytes it needs at the new Offset. It never asks for bytes past the limit.
func (s *Scanner) Next(b []byte) (Item, int) {
	for {
		if remaining := max(0, s.limit-s.off); int64(len(b)) > remaining { // a file may end within its header
			b = b[:remaining]
		}
		at := s.off
		var it Item
		var need int64
		var done bool
		switch s.state {
		case between:
			it, need, done = s.between(b)
		case inGroup:
			it, need, done = s.inGroup(b)
		case inPacked:
			it, done = s.inPacked()
		case salvage:
			it, need, done = s.salvage(b)
		case resync:
			it, need, done = s.resync(b)
		}
		if need > 0 {
			return Item{}, int(need)
		}
		if done {
			return it, 0
		}
		b = b[min(int64(len(b)), s.off-at):]
	}
}

// Run is a fast path for Next. It consumes consecutive valid records of the current group from b,
// which must start at Offset, up to maxRecords records and maxBytes of payload. It returns their
// count and their encoding; use NextPayload to split it. The first record's index is the value of
// Index before the call. If Run returns no records, either the first exceeds maxBytes or the caller
// must use Next.
func (s *Scanner) Run(b []byte, maxRecords, maxBytes int) (records int, run []byte) {
	switch s.state {
	case inGroup:
		n, size := s.consumeValid(b, s.end-s.off, maxRecords, maxBytes)
		s.off += size
		return n, b[:size]
	case inPacked:
		b = s.plain[s.at:]
		n, size := s.consumeValid(b, int64(len(b)), maxRecords, maxBytes)
		s.at += int(size)
		s.leavePacked()
		return n, b[:size]
	}
	return 0, nil
}

// consumeValid consumes the valid records at the start of b. remaining is the number of bytes left
// in the group.
func (s *Scanner) consumeValid(b []byte, remaining int64, maxRecords, maxBytes int) (records int, size int64) {
	for records < maxRecords && s.next <= s.last {
		rest := b[size:]
		if remaining <= recordOverhead || len(rest) < recordOverhead {
			break
		}
		n, ok := parseRecordLength(rest, remaining)
		if !ok || n > int64(maxBytes) || int64(len(rest)) < recordOverhead+n ||
			!s.verifies(rest[:recordOverhead+n], s.next) {
			break
		}
		records++
		maxBytes -= int(n)
		size += recordOverhead + n
		remaining -= recordOverhead + n
		s.next++
	}
	return records, size
}

// Time returns the append time of the current group, in Unix nanoseconds.
func (s *Scanner) Time() int64 { return s.time }

// NextPayload returns the first payload in a result of Run, and the remaining records.
func NextPayload(run []byte) (payload, rest []byte) {
	end := recordOverhead + recordLength(run)
	return run[recordOverhead+sourceBytes(run) : end : end], run[end:]
}

// Each state's method returns an item (done), or the number of bytes it needs, or neither if it
// only advanced.

func (s *Scanner) between(b []byte) (Item, int64, bool) {
	s.boundary, s.boundaryNext = s.off, s.next
	remaining := s.limit - s.off
	if remaining <= 0 {
		return Item{Kind: End, Off: s.off}, 0, true
	}
	gap := SectorUp(s.off) - s.off
	if want := min(remaining, gap+FooterBytes); int64(len(b)) < want {
		return Item{}, want, false
	}
	starts := []int64{0, gap}
	if gap == 0 {
		starts = starts[:1]
	}
	if it, need, done, ok := s.enterNext(b, starts, false); ok {
		return it, need, done
	}
	for _, c := range starts {
		ok, need := s.recordAfterBadHeader(b, c)
		if need > 0 {
			return Item{}, need, false
		}
		if ok {
			it := Item{
				Kind: Damage, Off: s.off + c, Len: GroupHeaderBytes, Index: s.next,
				Reason: "a group header is corrupt; its records are intact",
			}
			if _, it.Begun = parseGroupHeader(b[c:], s.nonce, s.seed, s.off+c, math.MaxInt64); it.Begun {
				it.Reason = "the file ends inside a group"
			}
			s.off += c + GroupHeaderBytes
			s.state, s.time = salvage, 0
			return it, 0, true
		}
	}
	if it, need, done, ok := s.enterNext(b, starts, true); ok {
		return it, need, done
	}
	s.begun = false
	for _, c := range starts {
		s.begun = s.begun || s.looksBegun(b, c)
	}
	s.from, s.state = s.off, resync
	s.off += min(align, remaining)
	return Item{}, 0, false
}

// enterNext looks for a valid group header or footer at each offset in starts, and consumes the
// first it finds. It accepts a gap in the indexes only if missing is set, because the records in
// the gap may be intact after a damaged group header.
func (s *Scanner) enterNext(b []byte, starts []int64, missing bool) (it Item, need int64, done, ok bool) {
	for _, c := range starts {
		if c >= int64(len(b)) {
			break
		}
		if h, ok := parseGroupHeader(b[c:], s.nonce, s.seed, s.off+c, s.limit); ok &&
			(h.first == s.next || missing && h.first > s.next) {
			if whole := c + GroupHeaderBytes + h.body; h.packed && int64(len(b)) < whole {
				return Item{}, whole, false, true
			}
			it, done = s.enter(h, b, c)
			return it, 0, done, true
		}
		if f, ok := ParseFooter(b[c:], s.nonce, s.off+c); ok &&
			(f.Records+1 == s.next || missing && f.Records+1 > s.next) {
			it, done = s.complete(f, c)
			return it, 0, done, true
		}
	}
	return Item{}, 0, false, false
}

// enter consumes the group header c bytes ahead. It returns an item if records are missing before
// the group, or if the group is Locked.
func (s *Scanner) enter(h groupHeader, b []byte, c int64) (Item, bool) {
	if h.packed {
		if s.Codec == nil {
			// Compression has been turned off since. This cannot fail.
			s.Codec, _ = newPlainCodec()
		}
		var locked *MissingKeyError
		plain, err := s.Codec.unpack(s.plain[:0], b[c:], s.nonce, s.seed, s.off+c)
		if errors.As(err, &locked) && !s.skipLocked {
			return Item{
				Kind: Locked, Off: s.off + c, Len: GroupHeaderBytes + h.body, Index: s.next,
				Reason: err.Error(), Key: locked.ID,
			}, true
		}
		s.plain, s.at, s.unpacked, s.skipLocked = plain, 0, err == nil, false
	}
	it := Item{
		Kind: Damage, Off: s.off, Len: c, Index: s.next, Lost: h.first - s.next,
		Reason: "records are missing before a group", Durable: h.durable > s.off,
	}
	s.off += c + GroupHeaderBytes
	s.next, s.last, s.time, s.durable = h.first, h.last(), h.time, max(s.durable, h.durable)
	s.end, s.state = s.off+h.body, inGroup
	if h.packed {
		s.state = inPacked
	}
	return it, it.Lost > 0
}

// leavePacked moves past a packed group once its last record is consumed.
func (s *Scanner) leavePacked() {
	if s.next > s.last {
		s.off, s.state = min(alignUp(s.end, align), s.limit), between
		rest := s.plain[s.at:]
		if ok, _ := s.isProgress(rest, int64(len(rest))); ok {
			s.foundProgress(rest)
		}
	}
}

// inPacked returns the next record of a packed group. Offset does not advance until the last one.
func (s *Scanner) inPacked() (Item, bool) {
	b := s.plain[min(s.at, len(s.plain)):]
	if s.next <= s.last && s.unpacked && len(b) > recordOverhead {
		n, ok := parseRecordLength(b, int64(len(b)))
		if ok && s.verifies(b[:recordOverhead+n], s.next) {
			it := Item{
				Kind: Record, Off: s.off, Index: s.next, Payload: payloadOf(b, n),
				Time: s.time, Source: SourceOf(b),
			}
			s.at += int(recordOverhead + n)
			s.next++
			s.leavePacked()
			return it, true
		}
	}
	it, _, done := s.leave(s.end - s.off)
	it.Reason = errUnpack.Error()
	return it, done && it.Lost > 0
}

func (s *Scanner) complete(f Footer, c int64) (Item, bool) {
	if lost := f.Records + 1 - s.next; lost > 0 {
		it := Item{
			Kind: Damage, Off: s.off, Len: c, Index: s.next, Lost: lost,
			Reason: "records are missing before the footer", Durable: true,
		}
		s.next = f.Records + 1
		return it, true
	}
	it := Item{Kind: Complete, Off: s.off + c, Len: FooterBytes, Index: s.next, Footer: f}
	s.off, s.limit = s.off+c+FooterBytes, s.off+c+FooterBytes
	return it, true
}

// recordAfterBadHeader reports whether the next record verifies, assuming that a damaged group
// header starts c bytes ahead.
func (s *Scanner) recordAfterBadHeader(b []byte, c int64) (ok bool, need int64) {
	at := c + GroupHeaderBytes
	if s.off+at+recordOverhead >= s.limit {
		return false, 0
	}
	if int64(len(b)) < at+recordOverhead {
		return false, at + recordOverhead
	}
	n, ok := parseRecordLength(b[at:], s.limit-s.off-at)
	if !ok {
		return false, 0
	}
	if want := at + recordOverhead + n; int64(len(b)) < want {
		return false, want
	}
	return s.verifies(b[at:at+recordOverhead+n], s.next), 0
}

func (s *Scanner) looksBegun(b []byte, c int64) bool {
	if c+16 > int64(len(b)) {
		return false
	}
	return isGroup(b[c:]) && binary.LittleEndian.Uint64(b[c+8:]) == s.nonce
}

func (s *Scanner) verifies(rec []byte, index uint64) bool {
	return binary.LittleEndian.Uint32(rec[4:]) == recordSum(rec, s.seed)^indexMask(s.seed, index)
}

func (s *Scanner) take(b []byte, n int64) (Item, int64, bool) {
	it := Item{
		Kind: Record, Off: s.off, Len: recordOverhead + n, Index: s.next,
		Payload: payloadOf(b, n), Time: s.time, Source: SourceOf(b),
	}
	s.off += recordOverhead + n
	s.next++
	return it, 0, true
}

func (s *Scanner) inGroup(b []byte) (Item, int64, bool) {
	remaining := s.end - s.off
	if s.next > s.last {
		ok, need := s.isProgress(b, remaining)
		if need > 0 {
			return Item{}, need, false
		}
		if ok {
			s.off, s.state = min(alignUp(s.end, align), s.limit), between
			s.foundProgress(b[:remaining])
			return Item{}, 0, false
		}
	}
	if s.next > s.last || remaining <= recordOverhead {
		return s.leave(remaining)
	}
	if int64(len(b)) < recordOverhead {
		return Item{}, recordOverhead, false
	}
	n, ok := parseRecordLength(b, remaining)
	if ok {
		if int64(len(b)) < recordOverhead+n {
			return Item{}, recordOverhead + n, false
		}
		if s.verifies(b[:recordOverhead+n], s.next) {
			return s.take(b, n)
		}
	}
	return s.skipBadRecord(b, n, ok, remaining)
}

// leave moves past the current group, and reports any records still expected as damage.
func (s *Scanner) leave(remaining int64) (Item, int64, bool) {
	it := Item{
		Kind: Damage, Off: s.off, Len: remaining, Index: s.next, Lost: s.last + 1 - s.next,
		Reason: "the end of a group is corrupt",
	}
	s.next = s.last + 1
	s.off, s.state = min(alignUp(s.end, align), s.limit), between
	return it, 0, it.Lost > 0 || remaining > 0
}

// skipBadRecord skips a record that fails verification, losing as few others as possible.
func (s *Scanner) skipBadRecord(b []byte, n int64, lengthOK bool, remaining int64) (Item, int64, bool) {
	if lengthOK {
		after := recordOverhead + n
		ok, need := s.follows(b, after, s.next+1, remaining)
		if need > 0 {
			return Item{}, need, false
		}
		if ok {
			return s.skipDamage(after, 1, "a record is corrupt")
		}
	}
	if want := min(remaining, searchBytes); int64(len(b)) < want {
		return Item{}, want, false
	}
	if at, index := s.search(b, remaining); at > 0 {
		return s.skipDamage(at, index-s.next, "a record's length or several records are corrupt")
	}
	it := Item{
		Kind: Damage, Off: s.off, Len: remaining, Index: s.next, Lost: s.last + 1 - s.next,
		Reason: "the rest of a group is corrupt",
	}
	s.next = s.last + 1
	s.off, s.state = min(alignUp(s.end, align), s.limit), between
	return it, 0, true
}

func (s *Scanner) skipDamage(n int64, lost uint64, reason string) (Item, int64, bool) {
	it := Item{Kind: Damage, Off: s.off, Len: n, Index: s.next, Lost: lost, Reason: reason}
	s.off += n
	s.next += lost
	return it, 0, true
}

// follows reports whether b[at:] starts with the valid record index, or is the end or the progress of a
// group whose last record is index-1.
func (s *Scanner) follows(b []byte, at int64, index uint64, remaining int64) (ok bool, need int64) {
	if at == remaining {
		return index == s.last+1, 0
	}
	if index == s.last+1 {
		if ok, need = s.isProgress(b[min(at, int64(len(b))):], remaining-at); need > 0 {
			need += at
		}
		return ok, need
	}
	if index > s.last || remaining-at <= recordOverhead {
		return false, 0
	}
	if int64(len(b)) < at+recordOverhead {
		return false, at + recordOverhead
	}
	n, ok := parseRecordLength(b[at:], remaining-at)
	if !ok {
		return false, 0
	}
	if want := at + recordOverhead + n; int64(len(b)) < want {
		return false, want
	}
	return s.verifies(b[at:at+recordOverhead+n], index), 0
}

// search finds the nearest valid record. To rule out a chance checksum match, the record must be
// followed by its successor or by the end of the group.
func (s *Scanner) search(b []byte, remaining int64) (at int64, index uint64) {
	budget := int64(searchSumBytes)
	for at = 1; at+recordOverhead < min(int64(len(b)), searchBytes) && budget > 0; at++ {
		n, ok := parseRecordLength(b[at:], remaining-at)
		if !ok || at+recordOverhead+n > int64(len(b)) {
			continue
		}
		rec := b[at : at+recordOverhead+n]
		budget -= n
		mask := binary.LittleEndian.Uint32(rec[4:]) ^ recordSum(rec, s.seed)
		for index = s.next + 1; index <= min(s.last, s.next+searchIndexes); index++ {
			if indexMask(s.seed, index) != mask {
				continue
			}
			if ok, need := s.follows(b, at+recordOverhead+n, index+1, remaining); ok && need == 0 {
				return at, index
			}
		}
	}
	return 0, 0
}

func (s *Scanner) salvage(b []byte) (Item, int64, bool) {
	remaining := s.limit - s.off
	if remaining > recordOverhead {
		if int64(len(b)) < recordOverhead {
			return Item{}, recordOverhead, false
		}
		if n, ok := parseRecordLength(b, remaining); ok {
			if int64(len(b)) < recordOverhead+n {
				return Item{}, recordOverhead + n, false
			}
			if s.verifies(b[:recordOverhead+n], s.next) {
				return s.take(b, n)
			}
		}
	}
	s.off, s.state = min(alignUp(s.off, align), s.limit), between
	return Item{}, 0, false
}

func (s *Scanner) resync(b []byte) (Item, int64, bool) {
	at := int64(0)
	whole := s.off+int64(len(b)) >= s.limit
	for ; at+GroupHeaderBytes <= int64(len(b)) && (whole || at+FooterBytes <= int64(len(b))); at += align {
		switch binary.LittleEndian.Uint32(b[at:]) {
		case groupMagic, packedMagic:
			if h, ok := parseGroupHeader(b[at:], s.nonce, s.seed, s.off+at, s.limit); ok && h.first >= s.next {
				return s.finishResync(at, h.first, h.durable > s.from)
			}
		case footerMagic:
			if f, ok := ParseFooter(b[at:], s.nonce, s.off+at); ok && f.Records+1 >= s.next {
				return s.finishResync(at, f.Records+1, true)
			}
		}
	}
	if whole {
		it := Item{Kind: Tail, Off: s.from, Len: s.limit - s.from, Index: s.next, Begun: s.begun}
		s.off, s.state = s.limit, between
		return it, 0, true
	}
	s.off += at
	return Item{}, min(s.limit-s.off, scanBytes), false
}

// scanBytes is how much resync asks for at a time.
const scanBytes = 64 << 10

func (s *Scanner) finishResync(at int64, index uint64, durable bool) (Item, int64, bool) {
	it := Item{
		Kind: Damage, Off: s.from, Len: s.off + at - s.from, Index: s.next, Lost: index - s.next,
		Reason: "bytes between two groups are corrupt", Durable: durable,
	}
	s.off += at
	s.next, s.state = index, between
	return it, 0, true
}
