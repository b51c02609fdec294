package admin

import (
	"strconv"
	"strings"
	"unicode"
)

// Printable spells out the characters that a terminal would obey or hide, line breaks included. It is for text that a
// database or a bucket has supplied.
func Printable(text string) string {
	var out strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			out.WriteRune(r)
		} else {
			out.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return out.String()
}
