package filesource

import (
	"time"
)

// state is the stage of a stream's life.
//
//	from       to                   when
//	following  draining             its text is under another name, or only still open
//	draining   finished             it is read, and is compressed or has been quiet for a minute
//	finished   draining             it grows
//	missing    following, draining  its file returns within an hour
//
// A finished stream stays known, so that a later rename or compression sends nothing. A stream whose path no
// input takes in this run is dormant: it resumes if its file matches again, and is forgotten once its names
// are gone.
//
// A stream that no file has held for a second is forgotten. If it was following or draining, that is a loss.
// The wait does not run while its directory cannot be read.
type state uint8

const (
	following state = iota // its file has the followed name
	draining               // its file was rotated or moved, and may have unread text
	finished               // its file was rotated, and is read to the end and quiet
	ignored                // its file looks rotated, but nothing says that it was followed
	missing                // its file was gone at startup, and that is reported
)

// position is what the log stores of a stream, which is a writer there (wab/README.md, "Progress"). It has
// names and hashes, but no text and no input. It is saved with the stream's lines, and by a scan that
// changes it.
type position struct {
	Epoch int64  `cbor:"1,keyasint"` // see stateFile.Looked
	ID    string `cbor:"2,keyasint"`
	State state  `cbor:"3,keyasint,omitempty"`
	// Path is the followed path that the text was written to, and Real that path without symbolic
	// links or a rotation's suffix. Name and File are where the text was seen last.
	Path string   `cbor:"4,keyasint"`
	Real string   `cbor:"5,keyasint,omitempty"`
	Name string   `cbor:"6,keyasint,omitempty"`
	File identity `cbor:"7,keyasint"`
	// Size and Modified are the file's, when it was last looked at and when it was last read.
	Size     int64 `cbor:"8,keyasint"`
	Modified int64 `cbor:"9,keyasint"`
	// Offset is the length of the text that is stored. A file continues the stream if it begins with
	// Head, and has Tail before Offset.
	Offset   int64       `cbor:"10,keyasint"`
	Head     fingerprint `cbor:"11,keyasint"`
	Tail     fingerprint `cbor:"12,keyasint"`
	Encoding string      `cbor:"13,keyasint,omitempty"` // from a byte order mark
	Born     int64       `cbor:"14,keyasint"`           // when the stream was found
	// Glimpse is the text before GlimpseEnd, as a scan saw it. It tells files with the same heading apart
	// until the stream is proven.
	Glimpse    fingerprint `cbor:"15,keyasint"`
	GlimpseEnd int64       `cbor:"16,keyasint,omitempty"`
	// Created tells an empty file from a later one with its inode.
	Created int64 `cbor:"17,keyasint,omitempty"`
	// Packed is the end of a compressed file, which has a checksum of its text.
	Packed fingerprint `cbor:"18,keyasint"`
	// Arrived is when it took the followed name or got its first text; 0 if before the first scan.
	Arrived int64 `cbor:"19,keyasint,omitempty"`
	// Exclude belongs to the position of a scanned pattern; see selection.
	Exclude string `cbor:"20,keyasint,omitempty"`

	number uint64 // of the last stored record
}

// stream is one run of text that a program wrote to a followed path, from its first byte to its
// rotation, in whichever file holds it.
type stream struct {
	position
	input *input   // the one that takes Path
	age   int      // streams are read in this order
	open  *content // nil if closed
	// holder is the file that the last scan found the text in, or nil.
	holder *candidate

	seen   bool      // this run has found its file
	polled bool      // its file ends with space that is written later
	absent time.Time // since when no file has it, or zero
	end    int64     // the length of the text at the last read
	grew   time.Time // when end last changed
}

// proven reports whether so much is stored that a file which continues the stream cannot be another
// with the same heading.
func (p *position) proven() bool { return p.Offset >= tailBytes }

// unread returns how many bytes are known not to be stored. For a compressed file it is an estimate.
func (p *position) unread() int64 {
	if p.State > draining {
		return 0
	}
	return max(0, p.Size-p.Offset)
}

// glimpse remembers the end of c, unless that is space to be written later.
func (p *position) glimpse(c *content) (bool, error) {
	end, tail, err := c.end()
	if padded, _ := c.has(end, fingerprintOf(make([]byte, 4))); err == nil && end > 4 && !padded {
		p.GlimpseEnd, p.Glimpse = end, tail
	}
	return true, err
}

// continuedBy reports whether c has the text that is known.
func (p *position) continuedBy(c *content) (bool, error) {
	if ok, err := c.has(int64(p.Head.Len), p.Head); !ok {
		return false, err
	}
	if ok, err := c.has(p.Offset, p.Tail); !ok || p.proven() || p.GlimpseEnd <= p.Offset {
		return ok, err
	}
	return c.has(p.GlimpseEnd, p.Glimpse)
}
