package storedhttp

import (
	"slices"
	"strings"
)

// NamesTenant reports whether a header, such as X-Scope-OrgID, says whose data a request holds.
func NamesTenant(header string) bool {
	return hasWord(header, "tenant", "org", "organization", "account", "project", "customer", "workspace", "team",
		"namespace", "database", "dataset")
}

// NamesKey reports whether a header, such as X-Api-Key, holds a key or a token.
func NamesKey(header string) bool { return hasWord(header, "key", "apikey", "token") }

// hasWord reports whether the name of a header has one of the words, with or without "id" at its end.
func hasWord(header string, words ...string) bool {
	for word := range strings.SplitSeq(strings.ReplaceAll(strings.ToLower(header), "_", "-"), "-") {
		if slices.Contains(words, strings.TrimSuffix(word, "id")) {
			return true
		}
	}
	return false
}
