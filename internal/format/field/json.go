package field

import (
	"encoding/json"
	"slices"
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

// Find returns the value at a path like customer.id or items.0. A key may have dots itself, as those of
// OpenTelemetry do. No other character has a meaning, unlike in gjson's own paths. If an object repeats a key,
// the last value wins, as in JavaScript and PostgreSQL.
func Find(in gjson.Result, path string) gjson.Result {
	if in.Type != gjson.JSON {
		return gjson.Result{}
	}
	if isPlain(path) {
		if v := descend(in, path); v.Exists() || !strings.Contains(path, ".") {
			return exact(v)
		}
	}
	for _, s := range firstSteps(in, path) {
		if s.rest == "" {
			return exact(s.value)
		}
		if inner := Find(s.value, s.rest[1:]); inner.Exists() {
			return inner
		}
	}
	return gjson.Result{}
}

// descend follows a path in which every dot separates two keys.
func descend(in gjson.Result, path string) gjson.Result {
	for name := range strings.SplitSeq(path, ".") {
		if !in.IsObject() {
			return gjson.Result{}
		}
		var last gjson.Result
		for key, value := range in.ForEach {
			if key.Str == name {
				last = value
			}
		}
		in = last
	}
	return in
}

// step is a field whose key is a prefix of a path.
type step struct {
	value gjson.Result
	rest  string // empty, or a dot and the remaining path
}

// firstSteps returns a step for each distinct key with which path may begin.
func firstSteps(in gjson.Result, path string) (steps []step) {
	for key, value := range in.ForEach {
		rest, begins := strings.CutPrefix(path, key.String())
		if !begins || rest != "" && rest[0] != '.' {
			continue
		}
		if i := slices.IndexFunc(steps, func(s step) bool { return s.rest == rest }); i >= 0 {
			steps[i].value = value
		} else {
			steps = append(steps, step{value, rest})
		}
	}
	return steps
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
