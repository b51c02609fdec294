package otlp

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"
)

const (
	// maxRepairDepth bounds the time for a repair, which scans each level again. Deeper values stay as they are.
	maxRepairDepth = 32
	// maxRepairBytes bounds the memory for a repair, which copies each broken string several times.
	maxRepairBytes = 16 << 20
	// maxMembers bounds the memory for one object. No message has nearly as many fields.
	maxMembers = 256
)

// repair appends a valid JSON value in the form that protojson takes. It mends what SDKs send and the
// Collector accepts: half of a surrogate pair, a repeated key, null in a list of messages, and odd numbers.
func repair(dst []byte, v gjson.Result, depth int) []byte {
	switch {
	case v.Type == gjson.String:
		if utf8.ValidString(v.Raw) && !strings.Contains(v.Raw, `\u`) { // nothing can be broken
			return append(dst, v.Raw...)
		}
		var text string
		_ = json.Unmarshal([]byte(v.Raw), &text) // it is valid, and each broken character becomes U+FFFD
		out := bytes.NewBuffer(dst)
		encoder := json.NewEncoder(out)
		encoder.SetEscapeHTML(false)
		_ = encoder.Encode(text) // a string always encodes
		return out.Bytes()
	case depth > 0 && v.IsObject():
		return repairObject(dst, v, depth-1)
	}
	return append(dst, v.Raw...)
}

// repairObject joins the lists of a repeated key, so that no item is lost. Of other values the last one counts.
func repairObject(dst []byte, object gjson.Result, depth int) []byte {
	members := map[string][]gjson.Result{}
	count := 0
	for key, value := range object.ForEach {
		count++
		if count > maxMembers {
			return append(dst, object.Raw...)
		}
		if value.Type == gjson.Null {
			continue
		}
		name := camelCase(key.Str)
		if slices.Contains(alternatives, name) {
			maps.DeleteFunc(members, func(other string, _ []gjson.Result) bool { return slices.Contains(alternatives, other) })
		}
		members[name] = append(members[name], usualNumber(name, value))
	}
	dst = append(dst, '{')
	for name, values := range members {
		dst = appendName(dst, name)
		if slices.ContainsFunc(values, gjson.Result.IsArray) {
			dst = repairLists(dst, values, depth)
		} else {
			dst = repair(dst, values[len(values)-1], depth)
		}
	}
	return append(dst, '}')
}

// alternatives are the fields of which a value has only one.
var alternatives = []string{
	"stringValue", "boolValue", "intValue", "doubleValue", "arrayValue", "kvlistValue", "bytesValue", "asInt", "asDouble",
}

// camelCase returns the usual one of a field's two names.
func camelCase(name string) string {
	var usual strings.Builder
	for word := range strings.SplitSeq(name, "_") {
		if usual.Len() > 0 && word != "" {
			word = strings.ToUpper(word[:1]) + word[1:]
		}
		usual.WriteString(word)
	}
	return usual.String()
}

// usualNumber respells a number in quotes, such as the "+Inf" of Go or the "inf" of Python.
func usualNumber(name string, v gjson.Result) gjson.Result {
	switch name {
	case "intValue", "asInt":
		if n, err := strconv.ParseInt(v.Str, 10, 64); err == nil {
			return gjson.Parse(strconv.FormatInt(n, 10))
		}
	case "doubleValue", "asDouble", "sum", "min", "max":
		if x, err := strconv.ParseFloat(v.Str, 64); err == nil {
			return gjson.ParseBytes(appendDouble(nil, x))
		}
	}
	return v
}

func repairLists(dst []byte, lists []gjson.Result, depth int) []byte {
	dst = append(dst, '[')
	for _, list := range lists {
		for _, element := range list.ForEach {
			dst = appendComma(dst)
			if element.Type == gjson.Null {
				dst = append(dst, "{}"...)
			} else {
				dst = repair(dst, element, depth)
			}
		}
	}
	return append(dst, ']')
}
