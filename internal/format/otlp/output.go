package otlp

import (
	"fmt"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/wab/record"
)

// ErrItemTooLarge is why Items yields nil.
var ErrItemTooLarge = fmt.Errorf("its JSON would be larger than the %d MiB of a record: have the sender truncate "+
	"long values, or use an OTLP sink", record.MaxBytes>>20)

const (
	// itemCopies is how often an item's text is in memory: here, in its record, and in the sink's request.
	itemCopies = 3
	// shortBytes is the length of a string that is written without measuring it first.
	shortBytes = 4 << 10
)

// output limits the JSON of an item while it is written.
type output struct {
	typed   bool // see Signal.TypedItems
	reserve storedhttp.Reserve
	full    bool // something was left out, so the text is invalid
}

// fits reports whether the text may grow to size bytes.
func (o *output) fits(size int) bool {
	if size > shortBytes && !o.full {
		o.full = size > record.MaxBytes || o.reserve(itemCopies*size) != nil
	}
	return !o.full
}

// fitsString reports whether appendString may add text to dst.
func (o *output) fitsString(dst, text []byte) bool {
	size := len(dst) + len(text)
	if len(text) <= shortBytes {
		return o.fits(size)
	}
	for len(text) > 0 && size <= record.MaxBytes {
		r, n := utf8.DecodeRune(text)
		text = text[n:]
		switch {
		case r == '"', r == '\\', r == '\n', r == '\r', r == '\t':
			size++
		case r < ' ', r == '<', r == '>', r == '&', r == '\u2028', r == '\u2029', r == utf8.RuneError && n == 1:
			size += len(`\u0000`) - n
		}
	}
	return o.fits(size)
}
