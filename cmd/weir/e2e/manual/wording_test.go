package manual

import (
	"regexp"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/markdown"
)

func TestPagesDefineAnAbbreviationOnce(t *testing.T) {
	for _, file := range allPages(t) {
		text := markdown.Read(t, file).Text
		for _, definition := range []string{"(WAL)", "(DLQ)", "(mTLS)"} {
			if n := strings.Count(text, definition); n > 1 {
				t.Errorf("%s defines %s %d times, want once", strings.TrimPrefix(file, root), definition, n)
			}
		}
	}
}

// Code and the targets of links are exempt, because they quote names that cannot change.
func TestPagesUseAmericanSpelling(t *testing.T) {
	quoted := regexp.MustCompile("(?s)```.*?```|`[^`]*`|\\]\\([^)]*\\)")
	british := regexp.MustCompile(`(?i)\b\w*(?:` + strings.Join([]string{
		`(?:behavi|col|fav|flav|hon|neighb)our\w*`,
		`(?:author|initial|maxim|minim|normal|optim|organ|recogn|serial|summar|synchron)is(?:e[ds]?|ing|ation)`,
		`(?:cancel|dial|label|model|signal|travel|tunnel)l(?:ed|ing|er)`,
		`afterwards|downwards|towards|analyse|artefacts?|catalogue|centre|defence|grey|licence|whilst`,
	}, "|") + `)\b`)
	for _, file := range allPages(t) {
		prose := quoted.ReplaceAllString(markdown.Read(t, file).Text, " ")
		for _, word := range british.FindAllString(prose, -1) {
			t.Errorf("%s has %q; use the American spelling", strings.TrimPrefix(file, root), word)
		}
	}
}
