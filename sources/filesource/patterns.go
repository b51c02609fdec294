package filesource

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/bmatcuk/doublestar/v4"
)

// excludes reports whether one of the patterns matches path, or its last element.
func excludes(patterns []string, path string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		return doublestar.MatchUnvalidated(p, path) || doublestar.MatchUnvalidated(p, filepath.Base(path))
	})
}

// matches reports whether one of the patterns of Options.Paths matches path.
func matches(patterns []string, path string) bool {
	for _, pattern := range patterns {
		for _, reading := range readings(pattern) {
			if doublestar.MatchUnvalidated(reading, path) {
				return true
			}
		}
	}
	return false
}

// readings returns the valid ways to read a pattern. Braces list alternatives, but names have them too, as in
// a directory that is named after a GUID.
func readings(pattern string) []string {
	all := []string{pattern}
	if strings.ContainsAny(pattern, "{}") {
		all = append(all, escapeBraces(pattern))
	}
	return slices.DeleteFunc(all, func(p string) bool { return !doublestar.ValidatePattern(p) })
}

func escapeBraces(pattern string) string {
	return strings.NewReplacer(`\\`, `\\`, `\{`, `\{`, `\}`, `\}`, `{`, `\{`, `}`, `\}`).Replace(pattern)
}

// plainPattern returns a pattern in which braces are text and ** means the same as *.
func plainPattern(pattern string) string {
	elements := strings.Split(escapeBraces(pattern), "/")
	for i := range elements {
		for strings.Contains(elements[i], "**") && !strings.Contains(elements[i], `\*`) {
			elements[i] = strings.ReplaceAll(elements[i], "**", "*")
		}
	}
	return strings.Join(elements, "/")
}
