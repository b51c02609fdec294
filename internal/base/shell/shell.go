// Package shell writes the commands that weir suggests to an operator.
package shell

import (
	"strings"
	"unicode"
)

func needsQuotes(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsNumber(r) && !strings.ContainsRune("_@%+=:,./-", r)
}

// Word quotes text as one argument for a POSIX shell, if it needs that.
func Word(text string) string {
	if text != "" && !strings.ContainsFunc(text, needsQuotes) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
