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
	in, out := append(s.partial, p...), make([]byte, 0, len(p))
	for len(in) > 0 && utf8.FullRune(in) {
		r, n := utf8.DecodeRune(in)
		if r > '~' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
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
