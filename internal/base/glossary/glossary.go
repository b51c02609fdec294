// Package glossary makes a generated page define each abbreviation once. Help texts also appear alone, in --help
// or beside a metric, so any of them may define a term. A page that joins them needs only the first definition.
package glossary

import (
	"regexp"
	"strings"
)

type term struct{ name, abbreviation string }

func terms() []term {
	return []term{{"write-ahead log", "WAL"}, {"dead-letter queue", "DLQ"}, {"mutual TLS", "mTLS"}}
}

// Page remembers which terms a page has defined. The zero value is an empty page.
type Page struct {
	defined map[term]bool
}

// Next returns text as the next part of the page: the page's first use of an abbreviation becomes its definition,
// and each later definition becomes the abbreviation. A definition must not span lines, so wrap the text afterward.
func (p *Page) Next(text string) string {
	if p.defined == nil {
		p.defined = map[term]bool{}
	}
	for _, t := range terms() {
		if !strings.Contains(text, t.abbreviation) {
			continue
		}
		definition := t.name + " (" + t.abbreviation + ")"
		uses := regexp.MustCompile(`(?i:` + regexp.QuoteMeta(definition) + `)|\b` + t.abbreviation + `\b`)
		text = uses.ReplaceAllStringFunc(text, func(use string) string {
			if p.defined[t] {
				return t.abbreviation
			}
			p.defined[t] = true
			if use == t.abbreviation {
				return definition
			}
			return use
		})
	}
	return text
}
