package wire

import "fmt"

// Verdict is an error that identifies why the codec rejected its input.
type Verdict uint8

// The verdicts. The files in conformance/vectors refer to them by Name.
const (
	// ErrIncomplete: the input is valid so far, but more bytes are needed. At the end of a stream
	// this is a protocol violation.
	ErrIncomplete Verdict = iota + 1
	// ErrBadMagic: a stream does not begin with 0x57.
	ErrBadMagic
	// ErrUnknownKind: the frame kind is unknown or not allowed in this position.
	ErrUnknownKind
	// ErrHeaderTooLarge: the header exceeds the receiver's limit. This is checked before
	// allocating.
	ErrHeaderTooLarge
	// ErrMalformed: the header is truncated or is not well-formed CBOR.
	ErrMalformed
	// ErrTrailing: bytes follow the header map.
	ErrTrailing
	// ErrNotAMap: the header is not a map.
	ErrNotAMap
	// ErrIndefinite: the header contains an indefinite-length item.
	ErrIndefinite
	// ErrForbidden: the header contains a tag, a half-precision float, or a simple value other than
	// false, true, null and undefined.
	ErrForbidden
	// ErrTooDeep: a skipped value is nested more than 8 deep.
	ErrTooDeep
	// ErrKeyType: a map key is not an unsigned integer.
	ErrKeyType
	// ErrKeyOrder: a map key is not greater than the one before it.
	ErrKeyOrder
	// ErrValueType: a value has the wrong type for its key.
	ErrValueType
	// ErrTooLong: a string exceeds its key's limit, or a fixed-length string has the wrong length.
	ErrTooLong
	// ErrTooMany: a list exceeds its key's limit.
	ErrTooMany
	// ErrNotUTF8: a text string is not UTF-8.
	ErrNotUTF8
	// ErrMissingKey: a required key is missing, or a key appears without its companion.
	ErrMissingKey
	// ErrValue: a value is not defined for its key.
	ErrValue
	// ErrListOrder: a list is not strictly ascending.
	ErrListOrder
	// ErrGuarantees: the combination of dimensions is forbidden, or a HELLO requires what it does
	// not offer.
	ErrGuarantees
	// ErrFilter: a filter breaks the grammar that CheckFilter describes.
	ErrFilter
	// ErrRange: a number is too large to encode (above 2^62-1).
	ErrRange

	lastVerdict = ErrRange
)

func verdictNames() [lastVerdict + 1]string {
	return [...]string{
		ErrIncomplete: "Incomplete", ErrBadMagic: "BadMagic", ErrUnknownKind: "UnknownKind",
		ErrHeaderTooLarge: "HeaderTooLarge",
		ErrMalformed:      "Malformed", ErrTrailing: "Trailing", ErrNotAMap: "NotAMap", ErrIndefinite: "Indefinite",
		ErrForbidden: "Forbidden",
		ErrTooDeep:   "TooDeep", ErrKeyType: "KeyType", ErrKeyOrder: "KeyOrder", ErrValueType: "ValueType",
		ErrTooLong: "TooLong",
		ErrTooMany: "TooMany", ErrNotUTF8: "NotUTF8", ErrMissingKey: "MissingKey", ErrValue: "Value",
		ErrListOrder:  "ListOrder",
		ErrGuarantees: "Guarantees", ErrFilter: "Filter", ErrRange: "Range",
	}
}

// Verdicts returns every verdict.
func Verdicts() []Verdict {
	all := make([]Verdict, 0, lastVerdict)
	for v := ErrIncomplete; v <= lastVerdict; v++ {
		all = append(all, v)
	}
	return all
}

// Name returns the verdict's name in the conformance vectors.
func (v Verdict) Name() string {
	if names := verdictNames(); v >= ErrIncomplete && v <= lastVerdict {
		return names[v]
	}
	return fmt.Sprintf("Verdict(%d)", uint8(v))
}

// Error implements the error interface.
func (v Verdict) Error() string { return "weida wire: " + v.Name() }
