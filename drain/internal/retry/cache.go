package retry

import "github.com/weir-agent/weir/drain/deadletter"

// cache has the letters of a lane that will soon be sent. To read one letter costs about as much as to read many. The
// zero value is empty.
type cache struct {
	letters map[deadletter.Ref]*deadletter.Letter
	bytes   int
}

// cachedOverhead is about the memory that a letter needs beside its payload.
const cachedOverhead = 400

func (c *cache) get(ref deadletter.Ref) *deadletter.Letter { return c.letters[ref] }

func (c *cache) put(ref deadletter.Ref, letter *deadletter.Letter) {
	if c.letters == nil {
		c.letters = map[deadletter.Ref]*deadletter.Letter{}
	}
	c.drop(ref)
	c.letters[ref] = letter
	c.bytes += len(letter.Payload) + cachedOverhead
}

func (c *cache) drop(ref deadletter.Ref) {
	if letter := c.letters[ref]; letter != nil {
		c.bytes -= len(letter.Payload) + cachedOverhead
		delete(c.letters, ref)
	}
}
