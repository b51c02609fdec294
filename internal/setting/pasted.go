package setting

import (
	"regexp"
	"slices"
	"strings"
)

var (
	// encodedText matches base64 that is long enough for a key, and the longer tokens that also have - and _.
	encodedText = regexp.MustCompile(`^([A-Za-z0-9+/]{16,}|[A-Za-z0-9+/]{14,}==?|[\w+/-]{60,})$`)
	// rootedPath matches a path whose start hardly ever occurs in a random text, like ./ or /run/.
	rootedPath = regexp.MustCompile(`^(\.\.?|([A-Z]:)?/[A-Z]?[a-z]{2,})/`)
	// startsWithWord matches a relative path whose first directory is a word.
	startsWithWord = regexp.MustCompile(`^[A-Z]?[a-z]{3,}/`)
	word           = regexp.MustCompile(`[A-Z]?[a-z]{3,}`)
)

// looksLikeKey reports whether text is or contains a key in PEM or base64, whose slashes do not make it a path.
func looksLikeKey(text string) bool {
	if strings.Contains(strings.TrimSpace(text), "\n") || strings.Contains(text, "-----BEGIN") {
		return true
	}
	if rootedPath.MatchString(text) {
		return false
	}
	// The key may follow a word, as in "Bearer KEY" or "ID:KEY".
	return slices.ContainsFunc(strings.Fields(strings.ReplaceAll(text, ":", " ")), looksRandom)
}

// looksRandom reports whether text is encoded bytes. About a fifth of those can be read, and most of a path.
func looksRandom(text string) bool {
	if !encodedText.MatchString(text) {
		return false
	}
	if strings.Contains(text, "+") || strings.HasSuffix(text, "=") {
		return true
	}
	if startsWithWord.MatchString(text) {
		return readableShare(text) < 0.4
	}
	return readableShare(text) < 0.7
}

// readableShare returns the share of a path that is in words, or in names that do not mix upper and lower case.
func readableShare(path string) float64 {
	readable := strings.Count(path, "/")
	for name := range strings.SplitSeq(path, "/") {
		if name == strings.ToLower(name) || name == strings.ToUpper(name) {
			readable += len(name)
			continue
		}
		for _, found := range word.FindAllString(name, -1) {
			readable += len(found)
		}
	}
	return float64(readable) / float64(len(path))
}
