package cli

import (
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// safeJSON passes JSON on with escapes for the characters that encoding/json leaves in, although a
// terminal obeys them: the C1 controls, and those that change the direction of text.
type safeJSON struct {
	out     io.Writer
	partial []byte // the start of a character that the next Write completes
}

func (s *safeJSON) Write(p []byte) (int, error) {
	if len(s.partial) == 0 && plainBytes(p) == len(p) {
		return s.out.Write(p)
	}
	in, out := append(s.partial, p...), make([]byte, 0, len(p))
	for len(in) > 0 && utf8.FullRune(in) {
		if n := plainBytes(in); n > 0 {
			out, in = append(out, in[:n]...), in[n:]
			continue
		}
		r, n := utf8.DecodeRune(in)
		if unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = append(out, in[:n]...)
		}
		in = in[n:]
	}
	s.partial = in
	if _, err := s.out.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

// plainBytes returns the length of the start of text that needs no look at its characters.
func plainBytes(text []byte) int {
	for i, b := range text {
		if b > '~' {
			return i
		}
	}
	return len(text)
}
