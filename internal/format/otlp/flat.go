package otlp

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// message is an encoded message that has passed Check. It is written as JSON straight from its bytes, because
// decoding could take a hundred times the memory, and would fail on a string that is not UTF-8.
type message struct {
	of   protoreflect.MessageDescriptor
	data []byte
	*output
}

// wireValue is one occurrence of a field. The data of a length-delimited one is without its length.
type wireValue struct {
	kind protowire.Type
	data []byte
}

func (m message) fields(yield func(protowire.Number, wireValue) bool) {
	for rest := m.data; len(rest) > 0; {
		number, kind, tag := protowire.ConsumeTag(rest)
		end := tag + protowire.ConsumeFieldValue(number, kind, rest[tag:])
		v := wireValue{kind, rest[tag:end]}
		if kind == protowire.BytesType {
			v.data, _ = protowire.ConsumeBytes(v.data)
		}
		if !yield(number, v) {
			return
		}
		rest = rest[end:]
	}
}

// last returns the data of a field that is no list, or nil.
func (m message) last(number protowire.Number) (data []byte) {
	for n, v := range m.fields {
		if n == number {
			data = v.data
		}
	}
	return data
}

func (m message) child(number protowire.Number) message {
	return message{m.of.Fields().ByNumber(number).Message(), m.last(number), m.output}
}

func (m message) children(number protowire.Number) iter.Seq[message] {
	return func(yield func(message) bool) {
		of := m.of.Fields().ByNumber(number).Message()
		for n, v := range m.fields {
			if n == number && !yield(message{of, v.data, m.output}) {
				return
			}
		}
	}
}

// appendMembers appends the known fields of m as members of an object, except the one with the number skip.
func (m message) appendMembers(dst []byte, skip protowire.Number) []byte {
	done := append(make([]protowire.Number, 0, 32), skip)
	for number := range m.fields {
		f := m.of.Fields().ByNumber(number)
		if f == nil || slices.Contains(done, number) {
			continue
		}
		done = append(done, number)
		dst = m.appendMember(dst, f)
	}
	return dst
}

func (m message) appendMember(dst []byte, f protoreflect.FieldDescriptor) []byte {
	name := string(f.Name())
	if f.IsList() {
		return m.appendList(appendName(dst, name), f.Number())
	}
	data := m.last(f.Number())
	name, isTime := strings.CutSuffix(name, "_unix_nano")
	switch {
	case len(data) == 0: // some encoders write empty fields, and others leave them out
		return dst
	case isTime:
		return appendTime(dst, name, data)
	case name == "as_int", name == "as_double":
		name = "value"
	case name == "body" && m.child(f.Number()).last(stringValue) != nil:
		name = "message" // an index cannot have text and objects under one name
	}
	if m.typed && f.Kind() == protoreflect.DoubleKind && !isFinite(data) {
		name += "_text" // a numeric field would reject "NaN"
	}
	return m.appendValue(appendName(dst, name), f, data)
}

func isFinite(double []byte) bool {
	x := math.Float64frombits(binary.LittleEndian.Uint64(double))
	return !math.IsNaN(x) && !math.IsInf(x, 0)
}

// stringValue is the number of that field in an AnyValue.
const stringValue = 1

func isSet(nanoseconds []byte) bool {
	n, _ := protowire.ConsumeFixed64(nanoseconds)
	return n != 0
}

// appendTime appends a member unless the time is 0, which means unknown.
func appendTime(dst []byte, name string, nanoseconds []byte) []byte {
	if !isSet(nanoseconds) {
		return dst
	}
	n, _ := protowire.ConsumeFixed64(nanoseconds)
	dst = append(appendName(dst, name), '"')
	dst = time.Unix(int64(n/1e9), int64(n%1e9)).UTC().AppendFormat(dst, time.RFC3339Nano)
	return append(dst, '"')
}

func (m message) appendList(dst []byte, number protowire.Number) []byte {
	f := m.of.Fields().ByNumber(number)
	if f.Message() != nil && f.Message().Name() == "KeyValue" {
		return m.appendPairs(dst, number)
	}
	kind := wireType(f.Kind())
	dst = append(dst, '[')
	for n, v := range m.fields {
		switch {
		case m.full:
			return dst
		case n != number:
		case v.kind == kind:
			dst = m.appendValue(appendComma(dst), f, v.data)
		default: // packed numbers
			for rest := v.data; len(rest) > 0 && !m.full; rest = rest[protowire.ConsumeFieldValue(n, kind, rest):] {
				dst = m.appendValue(appendComma(dst), f, rest)
			}
		}
	}
	return append(dst, ']')
}

// appendPairs appends attributes as an object. The protocol forbids a repeated key, and the first one counts.
func (m message) appendPairs(dst []byte, number protowire.Number) []byte {
	const key, value = 1, 2
	seen := map[string]bool{}
	dst = append(dst, '{')
	for pair := range m.children(number) {
		if !m.fitsString(dst, pair.last(key)) {
			break
		}
		name := string(pair.last(key))
		if !seen[name] {
			seen[name] = true
			dst = pair.child(value).appendJSON(appendName(dst, name))
		}
	}
	return append(dst, '}')
}

func (m message) appendJSON(dst []byte) []byte {
	switch m.of.Name() {
	case "ArrayValue", "KeyValueList":
		return m.appendList(dst, 1)
	case "AnyValue":
		for number, v := range m.fields {
			if f := m.of.Fields().ByNumber(number); f != nil {
				return m.appendValue(dst, f, v.data)
			}
		}
		return append(dst, "null"...)
	}
	return append(m.appendMembers(append(dst, '{'), 0), '}')
}

// appendValue appends the value at the start of data.
func (m message) appendValue(dst []byte, f protoreflect.FieldDescriptor, data []byte) []byte {
	if !m.fits(len(dst)) {
		return dst
	}
	switch f.Kind() {
	case protoreflect.MessageKind:
		return message{f.Message(), data, m.output}.appendJSON(dst)
	case protoreflect.StringKind:
		if !m.fitsString(dst, data) {
			return dst
		}
		return appendString(dst, data)
	case protoreflect.BytesKind:
		encode, size := base64.StdEncoding.AppendEncode, base64.StdEncoding.EncodedLen(len(data))
		if strings.HasSuffix(string(f.Name()), "_id") {
			encode, size = hex.AppendEncode, hex.EncodedLen(len(data))
		}
		if !m.fits(len(dst) + size) {
			return dst
		}
		return append(encode(append(dst, '"'), data), '"')
	}
	var bits uint64
	switch wireType(f.Kind()) {
	case protowire.Fixed64Type:
		bits = binary.LittleEndian.Uint64(data)
	case protowire.Fixed32Type:
		bits = uint64(binary.LittleEndian.Uint32(data))
	default:
		bits, _ = protowire.ConsumeVarint(data)
	}
	start := len(dst)
	dst = appendNumber(dst, f, bits)
	isFloatField := f.Kind() == protoreflect.DoubleKind || f.Name() == "as_int" // which shares value with as_double
	if m.typed && isFloatField && !bytes.ContainsAny(dst[start:], `.e"`) {
		dst = append(dst, ".0"...)
	}
	return dst
}

func appendNumber(dst []byte, f protoreflect.FieldDescriptor, bits uint64) []byte {
	switch f.Kind() {
	case protoreflect.BoolKind:
		return strconv.AppendBool(dst, bits != 0)
	case protoreflect.DoubleKind:
		return appendDouble(dst, math.Float64frombits(bits))
	case protoreflect.Sint32Kind, protoreflect.Sint64Kind:
		return strconv.AppendInt(dst, protowire.DecodeZigZag(bits), 10)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return strconv.AppendUint(dst, bits, 10)
	case protoreflect.EnumKind:
		known := f.Enum().Values().ByNumber(protoreflect.EnumNumber(bits))
		if known != nil && f.Name() != "severity_number" {
			name := []byte(known.Name()) // such as SPAN_KIND_SERVER
			return appendString(dst, bytes.ToLower(name[bytes.LastIndexByte(name, '_')+1:]))
		}
	}
	return strconv.AppendInt(dst, int64(bits), 10)
}

func appendDouble(dst []byte, x float64) []byte {
	switch {
	case math.IsNaN(x):
		return append(dst, `"NaN"`...)
	case math.IsInf(x, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(x, -1):
		return append(dst, `"-Infinity"`...)
	}
	text, _ := json.Marshal(x) // it is finite
	return append(dst, text...)
}

// appendComma appends a comma, unless an object or a list has just begun.
func appendComma(dst []byte) []byte {
	if bytes.HasSuffix(dst, []byte("{")) || bytes.HasSuffix(dst, []byte("[")) {
		return dst
	}
	return append(dst, ',')
}

func appendName(dst []byte, name string) []byte {
	return append(gjson.AppendJSONString(appendComma(dst), name), ':')
}

// appendString appends text in quotes. Bytes that are not UTF-8 become U+FFFD.
func appendString(dst, text []byte) []byte { return gjson.AppendJSONString(dst, string(text)) }
