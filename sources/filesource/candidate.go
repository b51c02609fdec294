package filesource

import (
	"bytes"
	"cmp"
	"io/fs"
	"time"
)

// candidate is a file that may hold a stream. It lasts while the file does not change.
type candidate struct {
	id       identity
	birth    int64 // 0 if the file system does not say
	size     int64
	modified int64
	since    time.Time // when a scan first saw it in this state
	name     string    // without symbolic links
	path     string    // the path that matched, or ""
	// origin is the followed name that the file's name looks like a rotation of, if there is one.
	origin origin
	// ownName means that a program may well write under this name, as with worker-2.log or a file for each day.
	ownName bool

	// Set by readEnds:
	start  []byte      // of the text; at most headBytes
	end    fingerprint // of the last bytes on disk
	padded bool        // those are space that is written later
	// Set by measure, or by readEnds unless the file is compressed:
	measured bool
	length   int64 // of the text
	tail     fingerprint

	provenStartOf string // the name of a file that was found to begin with all of this one
}

// family returns the followed name that c has, or is a rotation of.
func (c *candidate) family() string { return cmp.Or(c.origin.name, c.name) }

func (c *candidate) packed() bool { return unpacker(c.name) != nil }

// isStranger reports whether c neither matches a path nor looks rotated. It is read only if a stream moves to it.
func (c *candidate) isStranger() bool { return c.path == "" && c.origin.name == "" }

// readEnds reads the first and the last bytes of c.
func (c *candidate) readEnds(text *content) error {
	room := int64(headBytes)
	if !c.packed() {
		room = min(room, c.size)
	}
	start, err := text.read(make([]byte, room), 0)
	if err != nil {
		return err
	}
	n := min(c.size, tailBytes)
	last, err := text.onDisk().read(make([]byte, n), c.size-n)
	if err != nil {
		return err
	}
	if int64(len(last)) < n { // it was truncated, so the file that was listed is no more
		return fs.ErrNotExist
	}
	c.start, c.end = start, fingerprintOf(last)
	c.padded = bytes.HasSuffix(last, []byte(padding))
	if !c.packed() {
		c.measured = true
		c.length, c.tail = c.size, c.end
	}
	return nil
}

// measure finds the end of the text of c.
func (c *candidate) measure(text *content) (err error) {
	if !c.measured {
		c.length, c.tail, err = text.end()
		c.measured = err == nil
	}
	return err
}

// sample reads the ends of c once, and reports whether it could.
func (l *listing) sample(c *candidate) bool { return c.start != nil || l.inspect(c, c.readEnds) }

// inspect calls look with the text of c. After an error it notes c as unreadable, and returns false.
func (l *listing) inspect(c *candidate, look func(*content) error) bool {
	text, err := openContent(c.name, c.id, c.birth, &l.source.work)
	if err == nil {
		err = look(text)
		text.Close() // read only
	}
	if err != nil {
		l.fail(c.name, err)
		l.unsure[c] = true
	}
	return err == nil
}
