// Package shell writes the commands that weir suggests to an operator.
package shell

import (
	"regexp"
	"strings"
)

var plain = regexp.MustCompile(`^[\pL\pN_@%+=:,./-]+$`)

// Word quotes text as one argument for a POSIX shell, if it needs that.
func Word(text string) string {
	if plain.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
