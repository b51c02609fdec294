package field

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"
)

// maxRecursiveBytes limits what gjson validates. It recurses for each level, however many there are.
const maxRecursiveBytes = 16 << 10

// ParseJSON returns the value in text, or the zero value if text is not JSON. It skips a byte order mark.
func ParseJSON(text string) gjson.Result {
	text = strings.TrimPrefix(text, "\ufeff")
	if !isValid(text) {
		return gjson.Result{}
	}
	return gjson.Parse(text)
}

func isValid(text string) bool {
	if len(text) > maxRecursiveBytes {
		return json.Valid([]byte(text))
	}
	return gjson.Valid(text)
}

// Find returns the first value at a path like customer.id or items.0. A key may have dots itself, as those of
// OpenTelemetry do. No other character has a meaning, unlike in gjson's own paths.
func Find(in gjson.Result, path string) gjson.Result {
	if in.Type != gjson.JSON {
		return gjson.Result{}
	}
	if isPlain(path) { // gjson is faster where it means the same
		if v := in.Get(path); v.Exists() || !strings.Contains(path, ".") {
			return exact(v)
		}
	}
	for key, value := range in.ForEach {
		rest, begins := strings.CutPrefix(path, key.String())
		switch {
		case !begins:
		case rest == "":
			return exact(value)
		case rest[0] == '.':
			if inner := Find(value, rest[1:]); inner.Exists() {
				return inner
			}
		}
	}
	return gjson.Result{}
}

func isPlain(path string) bool {
	for _, c := range []byte(path) {
		isLetter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z'
		if !isLetter && c != '_' && c != '.' {
			return false
		}
	}
	return !strings.HasPrefix(path, ".")
}

// exact decodes a string again if it may have half of a surrogate pair, after which gjson drops an escape.
func exact(v gjson.Result) gjson.Result {
	if v.Type == gjson.String && strings.Contains(v.Str, "\ufffd") && utf8.ValidString(v.Raw) {
		var decoded string
		_ = json.Unmarshal([]byte(v.Raw), &decoded) // it is valid
		v.Str = decoded
	}
	return v
}
