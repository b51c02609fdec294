package otlp

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Check returns an error unless message is an export request. Requests that pass can be merged by
// concatenating them. Check does not decode the request, which could take a hundred times its size.
func (s Signal) Check(message []byte) error {
	return requestSchemas()[s.Path].check(message, MaxDepth)
}

// schema is what Check needs of a message's descriptor, which is slow to ask for every field.
type schema struct {
	name   protoreflect.Name
	fields []*schemaField // by number; nil for an unknown one
}

type schemaField struct {
	name  protoreflect.Name
	kind  protowire.Type
	list  bool
	inner *schema // nil unless it is a message
}

// requestSchemas returns the schemas by the signals' paths.
var requestSchemas = sync.OnceValue(func() map[string]*schema {
	known := map[protoreflect.FullName]*schema{}
	byPath := map[string]*schema{}
	for _, s := range Signals() {
		byPath[s.Path] = schemaOf(s.request.ProtoReflect().Descriptor(), known)
	}
	return byPath
})

// schemaOf notes its results in known, because a value can contain values.
func schemaOf(d protoreflect.MessageDescriptor, known map[protoreflect.FullName]*schema) *schema {
	if s := known[d.FullName()]; s != nil {
		return s
	}
	s := &schema{name: d.Name()}
	known[d.FullName()] = s
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		field := &schemaField{name: f.Name(), kind: wireType(f.Kind()), list: f.IsList()}
		if f.Message() != nil {
			field.inner = schemaOf(f.Message(), known)
		}
		for len(s.fields) <= int(f.Number()) {
			s.fields = append(s.fields, nil)
		}
		s.fields[f.Number()] = field
	}
	return s
}

func (s *schema) check(b []byte, depth int) error {
	if depth == 0 {
		return fmt.Errorf("messages are nested more than %d deep", MaxDepth)
	}
	for len(b) > 0 {
		number, kind, content, n := consumeField(b)
		if n < 0 || !number.IsValid() {
			return fmt.Errorf("a %s is cut short, or is not protobuf", s.name)
		}
		b = b[n:]
		if int(number) >= len(s.fields) || s.fields[number] == nil { // from a later version of the protocol
			continue
		}
		field := s.fields[number]
		mayBePacked := field.list && kind == protowire.BytesType
		switch {
		case kind != field.kind && !mayBePacked:
			return fmt.Errorf("%s.%s has the wrong type", s.name, field.name)
		case kind != field.kind && !isPacked(content, field.kind):
			return fmt.Errorf("%s.%s is cut short", s.name, field.name)
		case field.inner != nil:
			if err := field.inner.check(content, depth-1); err != nil {
				return err
			}
		}
	}
	return nil
}

// consumeField is protowire.ConsumeField, and also returns the content of a length-delimited field.
func consumeField(b []byte) (number protowire.Number, kind protowire.Type, content []byte, n int) {
	// Most fields have a tag of one byte and a length of one byte.
	if len(b) >= 2 && b[0]|b[1] < 0x80 {
		number, kind = protowire.DecodeTag(uint64(b[0]))
		n = 2 + int(b[1])
		if kind == protowire.BytesType && n <= len(b) {
			return number, kind, b[2:n], n
		}
	}
	number, kind, tag := protowire.ConsumeTag(b)
	switch {
	case tag < 0:
		n = tag
	case kind == protowire.BytesType:
		content, n = protowire.ConsumeBytes(b[tag:])
	default:
		n = protowire.ConsumeFieldValue(number, kind, b[tag:])
	}
	if n < 0 {
		return 0, 0, nil, n
	}
	return number, kind, content, tag + n
}

// isPacked reports whether a field's content consists of whole numbers of that type.
func isPacked(rest []byte, kind protowire.Type) bool {
	for len(rest) > 0 {
		n := protowire.ConsumeFieldValue(0, kind, rest)
		if n < 0 {
			return false
		}
		rest = rest[n:]
	}
	return true
}

func wireType(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.MessageKind, protoreflect.StringKind, protoreflect.BytesKind:
		return protowire.BytesType
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	}
	return protowire.VarintType
}
