package filesource

import (
	"hash/crc32"
	"time"
)

// likeness is how much of a stream's text a file has.
type likeness uint8

const (
	differs     likeness = iota
	unreadable           // nothing is known
	endsEarlier          // it has the first line, and is shorter than what is stored
	hasStored            // it has what is stored, but not all that was seen beyond that
	hasAll
)

// digest is a checksum of Len bytes that can be extended. It joins two CRCs, which processors compute
// at the speed of memory. It guards against chance, not against a writer who wants its own lines skipped.
type digest struct {
	_                struct{} `cbor:",toarray"`
	Len              int64
	IEEE, Castagnoli uint32
}

func (d digest) add(b []byte) digest {
	d.Len += int64(len(b))
	d.IEEE = crc32.Update(d.IEEE, crc32.IEEETable, b)
	d.Castagnoli = crc32.Update(d.Castagnoli, crc32.MakeTable(crc32.Castagnoli), b)
	return d
}

// digest returns the checksum of the text between two offsets, or of what there is of it.
func (c *content) digest(from, to int64) (d digest, err error) {
	buf := make([]byte, min(to-from, 64<<10))
	for at := from; at < to; at = from + d.Len {
		b, err := c.read(buf[:min(int64(len(buf)), to-at)], at)
		if err != nil || len(b) == 0 {
			return d, err
		}
		d = d.add(b)
	}
	return d, nil
}

// compare returns how much of the text of p is in c. Unless whole is set, it takes the first line and the
// last KiB of the stored text for all of it. It reads forwards, because c may be compressed.
func (p *position) compare(c *content, whole bool) (likeness, error) {
	ok, err := c.has(int64(p.Head.Len), p.Head)
	if err != nil || !ok {
		return differs, err
	}
	found, err := p.compareStored(c, whole)
	if err != nil || found != hasStored {
		return found, err
	}
	if p.GlimpseEnd > p.Offset {
		ok, err = c.has(p.GlimpseEnd, p.Glimpse)
	}
	if err != nil || !ok {
		return hasStored, err
	}
	return hasAll, nil
}

func (p *position) compareStored(c *content, whole bool) (likeness, error) {
	// An earlier release or StartAt may have left less in the digest than in the tail.
	if whole && p.Digest.Len > int64(p.Tail.Len) {
		got, err := c.digest(p.Offset-p.Digest.Len, p.Offset)
		return storedLikeness(got.Len < p.Digest.Len, got == p.Digest), err
	}
	b, err := c.read(make([]byte, p.Tail.Len), p.Offset-int64(p.Tail.Len))
	return storedLikeness(len(b) < p.Tail.Len, p.Tail.starts(b)), err
}

func storedLikeness(short, equal bool) likeness {
	switch {
	case short:
		return endsEarlier
	case equal:
		return hasStored
	}
	return differs
}

// comparePacked is compare for a stream that was compressed already. Such a file ends with a checksum of its text.
func (p *position) comparePacked(c *content) (likeness, error) {
	ok, err := c.onDisk().has(p.Size, p.Packed)
	if !ok {
		return differs, err
	}
	return hasAll, err
}

const (
	// recheckBytes is the most text that is compared again in full because its own file has changed.
	recheckBytes = 64 << 20
	// recheckRate limits such comparisons of files that have grown, in bytes a second for all together.
	recheckRate = 4 << 20
)

// recheckBudget limits the cost of noticing that a file was overwritten in its middle. Without it, each
// line that is appended would cost as much as reading the whole file. The zero value is full.
type recheckBudget struct {
	spent float64 // bytes
	at    time.Time
}

// allows reports whether to compare all the text of p with its own file, which has changed and now has that size.
func (b *recheckBudget) allows(p *position, size int64, now time.Time) bool {
	if size <= p.Size { // so the change was no append
		return p.Digest.Len <= recheckBytes
	}
	b.spent = max(0, b.spent-now.Sub(b.at).Seconds()*recheckRate)
	b.at = now
	if b.spent+float64(p.Digest.Len) > recheckBytes {
		return false
	}
	b.spent += float64(p.Digest.Len)
	return true
}
