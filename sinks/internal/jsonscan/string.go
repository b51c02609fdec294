package jsonscan

import "slices"

// For a long string, AppendString allocates once, with spareBytes for what follows. Growing step by step would
// allocate five times the result.
const (
	longBytes  = 1 << 20
	spareBytes = 64 << 10
)

// MaxStringBytes returns the length of s as a JSON string, if the encoder also escapes HTML.
func MaxStringBytes[T string | []byte](s T) int {
	n := len(s) + len(`""`)
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"', c == '\\', c == '\n', c == '\r', c == '\t':
			n++
		case c < ' ', c == '<', c == '>', c == '&':
			n += len(`u0000`)
		}
	}
	return n
}

// AppendString appends s, which is valid UTF-8, as a JSON string (RFC 8259, section 7).
func AppendString[T string | []byte](dst []byte, s T) []byte {
	const hexDigits = "0123456789abcdef"
	if len(s) >= longBytes {
		dst = slices.Grow(dst, MaxStringBytes(s)+spareBytes)
	}
	dst = append(dst, '"')
	from := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		dst = append(dst, s[from:i]...)
		from = i + 1
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, `\n`...)
		case '\r':
			dst = append(dst, `\r`...)
		case '\t':
			dst = append(dst, `\t`...)
		default:
			dst = append(dst, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		}
	}
	return append(append(dst, s[from:]...), '"')
}
