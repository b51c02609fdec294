// Package lines splits text into lines, by the same rules for followed files, weir push and the HTTP
// source. docs/sources/files.md, "Line splitting and encodings", states them.
package lines

import (
	"bufio"
	"bytes"
	"fmt"
	"iter"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
)

// Encoding is the character encoding of a text. The zero value is UTF-8, or any bytes.
type Encoding struct {
	name   string
	legacy encoding.Encoding
	wide   bool // UTF-16
	low    int  // in UTF-16, the index of a unit's low byte
}

// Lookup returns the encoding that the WHATWG Encoding Standard calls name. "" is UTF-8.
func Lookup(name string) (Encoding, error) {
	if name == "" {
		return Encoding{}, nil
	}
	e, err := htmlindex.Get(name)
	if err != nil || e == encoding.Replacement {
		return Encoding{}, fmt.Errorf(
			"%q is not a known encoding: use a name like windows-1252, shift_jis or utf-16le",
			name,
		)
	}
	switch name, _ = htmlindex.Name(e); name {
	case "utf-8":
		return Encoding{name: name}, nil
	case "utf-16le":
		return Encoding{name, unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), true, 0}, nil
	case "utf-16be":
		return Encoding{name, unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), true, 1}, nil
	}
	return Encoding{name: name, legacy: e}, nil
}

// Name returns the name for Lookup.
func (e Encoding) Name() string { return e.name }

// Unit returns the size of a line feed.
func (e Encoding) Unit() int {
	if e.wide {
		return 2
	}
	return 1
}

// Detect returns the encoding that a byte order mark at the start of text names, and the length of
// that mark. Without one it returns e.
func (e Encoding) Detect(text []byte) (Encoding, int) {
	for mark, name := range map[string]string{"\xef\xbb\xbf": "utf-8", "\xff\xfe": "utf-16le", "\xfe\xff": "utf-16be"} {
		if len(text) >= len(mark) && string(text[:len(mark)]) == mark {
			e, _ = Lookup(name)
			return e, len(mark)
		}
	}
	return e, 0
}

// is reports whether the character at text[at:] is the ASCII character c.
func (e Encoding) is(text []byte, at int, c byte) bool {
	return text[at+e.low] == c && (!e.wide || text[at+1-e.low] == 0)
}

// after returns the offset after the first c in text, or 0.
func (e Encoding) after(text []byte, c byte) int {
	if !e.wide {
		return bytes.IndexByte(text, c) + 1
	}
	for at := 0; at+2 <= len(text); at += 2 {
		if e.is(text, at, c) {
			return at + 2
		}
	}
	return 0
}

// AfterLast returns the offset after the last ASCII character c in text, or 0.
func (e Encoding) AfterLast(text []byte, c byte) int {
	unit := e.Unit()
	for end := len(text) / unit * unit; end > 0; end -= unit {
		if e.is(text, end-unit, c) {
			return end
		}
	}
	return 0
}

// Split yields each line of text in UTF-8, without its ending, and the offset after it. Only if final
// is set does it yield what follows the last line feed. There, carriage returns end lines too.
func (e Encoding) Split(text []byte, final bool) iter.Seq2[[]byte, int] {
	return func(yield func([]byte, int) bool) {
		for at, ending := 0, byte('\n'); at < len(text); {
			n := e.after(text[at:], ending)
			switch {
			case n == 0 && !final:
				return
			case n == 0 && ending == '\n':
				ending = '\r'
				continue
			case n == 0:
				n = len(text) - at
			}
			if at += n; !yield(e.decode(text[at-n:at]), at) {
				return
			}
		}
	}
}

// decode returns a line without its ending. One that is not valid in e keeps its bytes.
func (e Encoding) decode(line []byte) []byte {
	unit := e.Unit()
	for n := len(line) - unit; n >= 0 && n%unit == 0 && (e.is(line, n, '\n') || e.is(line, n, '\r')); n -= unit {
		line = line[:n]
	}
	if e.legacy == nil {
		return line
	}
	if text, ok := e.convert(line); ok {
		return text
	}
	return line
}

// convert returns text in UTF-8, and whether it was valid. Decoders write U+FFFD for what is not.
func (e Encoding) convert(text []byte) ([]byte, bool) {
	out, err := e.legacy.NewDecoder().Bytes(text)
	if err == nil && bytes.ContainsRune(out, utf8.RuneError) {
		back, err := e.legacy.NewEncoder().Bytes(out)
		return out, err == nil && bytes.Equal(back, text)
	}
	return out, err == nil
}

// Whole returns the length of text without a character that is cut off at its end.
func (e Encoding) Whole(text []byte) int {
	if e.legacy != nil { // a decoder that expects more leaves the incomplete character alone
		_, n, _ := e.legacy.NewDecoder().Transform(make([]byte, 3*len(text)), text, false)
		return n
	}
	for at := len(text) - 1; at >= max(0, len(text)-utf8.UTFMax); at-- {
		if utf8.RuneStart(text[at]) {
			if !utf8.FullRune(text[at:]) {
				return at
			}
			break
		}
	}
	return len(text)
}

// Scan returns a function with which a bufio.Scanner yields the lines of a text. limit is the size of
// the scanner's buffer.
func (e Encoding) Scan(limit int) bufio.SplitFunc {
	began, bare := false, 0 // the next bare bytes have no line feed
	return func(text []byte, atEOF bool) (int, []byte, error) {
		if !began && (len(text) >= 3 || atEOF || bytes.IndexByte(text, '\n') >= 0) {
			var mark int
			if e, mark = e.Detect(text); mark > 0 {
				began = true
				return mark, []byte{}, nil
			}
			began = true
		}
		n := 0
		if bare == 0 {
			if n = e.after(text, '\n'); n == 0 && atEOF {
				bare = len(text)
			} else if n == 0 && len(text) >= limit {
				bare = e.AfterLast(text, '\r')
			}
		}
		if bare > 0 {
			if n = e.after(text[:bare], '\r'); n == 0 {
				n = bare
			}
			bare -= n
		}
		if n == 0 {
			return 0, nil, nil
		}
		if line := e.decode(text[:n]); line != nil {
			return n, line, nil
		}
		return n, []byte{}, nil // nil would end the scan
	}
}
