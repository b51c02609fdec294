package uplink

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
)

// maxIndex is beyond any segment's records, and leaves room for arithmetic.
const maxIndex = 1 << 48

var errCut = errors.New("it ends too early")

// cursor reads the fields of untrusted bytes. After the first error, all fields are zero.
type cursor struct {
	rest []byte
	err  error
}

func (c *cursor) fail(err error) {
	if c.err == nil {
		c.err = err
	}
	c.rest = nil
}

// number reads an unsigned number, which must not exceed most.
func (c *cursor) number(most uint64, what string) uint64 {
	v, n := binary.Uvarint(c.rest)
	if n <= 0 {
		c.fail(errCut)
		return 0
	}
	if v > most {
		c.fail(fmt.Errorf("the %s is %d, and may be at most %d", what, v, most))
		return 0
	}
	c.rest = c.rest[n:]
	return v
}

func (c *cursor) bytes(n uint64) []byte {
	if n > uint64(len(c.rest)) {
		c.fail(errCut)
		return nil
	}
	b := c.rest[:n:n]
	c.rest = c.rest[n:]
	return b
}

// skip reads prefix, if that comes next.
func (c *cursor) skip(prefix []byte) (found bool) {
	c.rest, found = bytes.CutPrefix(c.rest, prefix)
	return found
}
