package setting

import (
	"fmt"
	"strings"
)

// The limits of a file. The TOML library needs time and memory that grow with the square of a key's
// depth, and reads the whole text for the line of each key.
const (
	maxFileBytes = 1 << 20
	maxLines     = 30_000
	maxDepth     = 16     // parts of a dotted key, and brackets within each other
	maxEntries   = 10_000 // keys and tables
	maxPartKeys  = 1000   // in one [[table]], or outside all of them
)

// limitError reports the line at which a file exceeds a limit.
type limitError struct {
	line int
	text string
}

func (e *limitError) Error() string { return e.text }

// header is the header of a [[table]].
type header struct {
	name         string
	offset, line int
}

// survey checks the limits that must hold before text is parsed, and returns the headers of its
// [[tables]]. It leaves syntax errors to the parser.
func survey(text string) (headers []header, err error) {
	line, depth, parts, entries, inValue := 1, 0, 1, 0, false
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '#', '"', '\'':
			n := opaqueLength(text[i:])
			line += strings.Count(text[i:i+n], "\n")
			i += n - 1
		case '[', '{':
			if depth == 0 && !inValue {
				entries++
				if rest, ok := strings.CutPrefix(text[i:], "[["); ok {
					name, _, _ := strings.Cut(rest, "]")
					headers = append(headers, header{strings.Trim(name, " \t\"'"), i, line})
				}
			}
			depth, parts = depth+1, 1
		case ']', '}':
			depth = max(depth-1, 0)
		case '.':
			parts++
		case '=':
			parts, entries, inValue = 1, entries+1, true
		case ',':
			parts = 1
		case '\n':
			line, parts, inValue = line+1, 1, inValue && depth > 0
		}
		if max(depth, parts) > maxDepth {
			return nil, &limitError{line, fmt.Sprintf("keys, tables or lists are nested more than %d deep", maxDepth)}
		}
		if line > maxLines+1 {
			return nil, &limitError{maxLines + 1, fmt.Sprintf("the file has more than %d lines", maxLines)}
		}
		if entries > maxEntries {
			return nil, &limitError{line, fmt.Sprintf("the file has more than %d keys and tables", maxEntries)}
		}
	}
	return headers, nil
}

// opaqueLength returns the length of the comment or string that text begins with.
func opaqueLength(text string) int {
	quote := text[:1]
	if triple := strings.Repeat(quote, 3); quote != "#" && strings.HasPrefix(text, triple) {
		quote = triple
	}
	for i := len(quote); i < len(text); i++ {
		switch {
		case text[i] == '\n' && len(quote) == 1:
			return i
		case text[i] == '\\' && quote[0] == '"':
			i++
		case quote != "#" && strings.HasPrefix(text[i:], quote):
			end := i + len(quote)
			for len(quote) == 3 && end < min(len(text), i+5) && text[end] == quote[0] { // its own last quotes
				end++
			}
			return end
		}
	}
	return len(text)
}
