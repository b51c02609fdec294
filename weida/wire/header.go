package wire

import (
	"bytes"
	"errors"

	"github.com/fxamacker/cbor/v2"
)

// The options are constant and valid, so these calls cannot fail.
var (
	encoding, _ = cbor.EncOptions{
		Sort: cbor.SortCoreDeterministic, NilContainers: cbor.NilContainerAsEmpty,
	}.UserBufferEncMode()
	// wellFormed accepts any value allowed under an unknown key. Its depth limit leaves two levels
	// for the header map and a guarantee set.
	wellFormed, _ = cbor.DecOptions{
		IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden, MaxNestedLevels: 2 + maxSkipDepth,
	}.DecMode()
	// known decodes keys and the values of known keys. It rejects null and all other simple values.
	known, _ = cbor.DecOptions{SimpleValues: noSimpleValues(), MaxArrayElements: MaxListItems}.DecMode()
)

func noSimpleValues() *cbor.SimpleValueRegistry {
	const firstReserved, lastReserved = 24, 31 // these have no encoding
	var reject []func(*cbor.SimpleValueRegistry) error
	for v := range 256 {
		if v < firstReserved || v > lastReserved {
			reject = append(reject, cbor.WithRejectedSimpleValue(cbor.SimpleValue(v)))
		}
	}
	none, _ := cbor.NewSimpleValueRegistryFromDefaults(reject...) // cannot fail for unreserved values
	return none
}

// appendFrame appends a complete frame. header is a struct with keyasint field tags.
func appendFrame(b []byte, k Kind, header any, maxHeaderBytes uint64) ([]byte, error) {
	var encoded bytes.Buffer
	if err := encoding.MarshalToBuffer(header, &encoded); err != nil {
		return nil, ErrMalformed // unreachable: all header types can be encoded
	}
	b, start := beginFrame(b, k)
	return endFrame(append(b, encoded.Bytes()...), start, maxHeaderBytes)
}

// readHeader calls field for each pair of a header. The value is valid until field returns.
func readHeader(header []byte, field func(key uint64, v value) error) error {
	if err := wellFormed.Wellformed(header); err != nil {
		return verdictOf(err)
	}
	return value(header).pairs(ErrNotAMap, field)
}

// value is one item of a header that is known to be well-formed.
type value []byte

// pairs calls field for each pair of a map, whose keys must be ascending integers. It returns
// notMap if v is not a map.
func (v value) pairs(notMap Verdict, field func(key uint64, v value) error) error {
	if v[0]>>majorShift != majorMap {
		return notMap
	}
	var item cbor.RawMessage
	rest := v[v.headBytes():]
	for last, first := uint64(0), true; len(rest) > 0; first = false {
		var key uint64
		var err error
		if rest, err = known.UnmarshalFirst(rest, &key); err != nil {
			return ErrKeyType
		}
		if !first && key <= last {
			return ErrKeyOrder
		}
		last = key
		if rest, err = wellFormed.UnmarshalFirst(rest, &item); err != nil {
			return verdictOf(err)
		}
		if err := field(key, value(item)); err != nil {
			return err
		}
	}
	return nil
}

// headBytes returns the combined length of the item's initial byte and argument.
func (v value) headBytes() int {
	if info := v[0] & infoMask; info >= infoUint8 {
		return 1 + 1<<(info-infoUint8)
	}
	return 1
}

// number reads an unsigned integer.
func (v value) number(into *uint64) error { return verdictOf(known.Unmarshal(v, into)) }

// numbers reads a list of at most MaxListItems unsigned integers.
func (v value) numbers(into *[]uint64) error { return verdictOf(known.Unmarshal(v, into)) }

// text reads a string of at most maxBytes bytes.
func (v value) text(into *string, maxBytes int) error {
	if v[0]>>majorShift == majorText && len(v)-v.headBytes() > maxBytes {
		return ErrTooLong
	}
	return verdictOf(known.Unmarshal(v, into))
}

// skip validates the value of an unknown key, by the same rules as in a DATA header.
func (v value) skip() error {
	r := reader{v}
	return r.skip()
}

// verdictOf converts an error from the cbor package to a Verdict.
func verdictOf(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*cbor.ExtraneousDataError](err); ok {
		return ErrTrailing
	}
	if _, ok := errors.AsType[*cbor.IndefiniteLengthError](err); ok {
		return ErrIndefinite
	}
	if _, ok := errors.AsType[*cbor.TagsMdError](err); ok {
		return ErrForbidden
	}
	if _, ok := errors.AsType[*cbor.MaxNestedLevelError](err); ok {
		return ErrTooDeep
	}
	if _, ok := errors.AsType[*cbor.MaxArrayElementsError](err); ok {
		return ErrTooMany
	}
	if _, ok := errors.AsType[*cbor.UnmarshalTypeError](err); ok {
		return ErrValueType
	}
	if _, ok := errors.AsType[*cbor.UnacceptableDataItemError](err); ok {
		return ErrValueType
	}
	if _, ok := errors.AsType[*cbor.SemanticError](err); ok {
		return ErrNotUTF8
	}
	return ErrMalformed
}
