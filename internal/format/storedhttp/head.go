package storedhttp

import (
	"bytes"
	"slices"
	"sync"
)

// Heads remembers a value for each head of a request: its method, target and header. A sender's requests
// mostly differ only in their bodies, so this saves decoding them. It is safe for concurrent use.
type Heads[T any] struct {
	// Value returns the value for a request. It must not depend on the body.
	Value func(*Request) T

	mu    sync.Mutex
	known map[string]T
	bytes int
	last  string // the head of the latest record
}

// maxHeadsBytes limits the memory of a Heads. Beyond it, all are forgotten.
const maxHeadsBytes = 1 << 20

// Of returns the value for a record, or the zero value if the record is no stored request.
func (h *Heads[T]) Of(record []byte) T {
	value, _ := h.Split(record)
	return value
}

// Split is like Of, and also returns the body, which is part of record. If the body is nil, the record is not as
// Encode writes it, and only Decode can tell what it is.
func (h *Heads[T]) Split(record []byte) (value T, body []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	// CBOR items say where they end, so a record that starts with a head has that head.
	sameHead := h.last != "" && string(record[:min(len(record), len(h.last))]) == h.last
	if !sameHead {
		head := headOf(record)
		if head == nil {
			return value, nil
		}
		h.last = string(head)
	}
	return h.valueLocked(h.last), bodyIn(record[len(h.last):])
}

// bodyIn returns the content of b if that is one byte string in its shortest form, and otherwise nil.
func bodyIn(b []byte) []byte {
	var length [5]byte
	for n := 1; n <= min(len(b), len(length)); n++ {
		if bytes.Equal(b[:n], appendBodyLength(length[:0], len(b)-n)) {
			return slices.Clip(b[n:])
		}
	}
	return nil
}

func (h *Heads[T]) valueLocked(head string) T {
	value, ok := h.known[head]
	if ok {
		return value
	}
	if r := readUsualHead(head); r != nil {
		value = h.Value(r)
	} else if r, err := Decode(appendBodyLength([]byte(head), 0)); err == nil {
		value = h.Value(r)
	}
	if h.known == nil || h.bytes > maxHeadsBytes {
		h.known = map[string]T{}
		h.bytes = 0
	}
	h.known[head] = value
	h.bytes += len(head)
	return value
}

// skipped is a CBOR item that is not decoded.
type skipped struct{}

func (*skipped) UnmarshalCBOR([]byte) error { return nil }

// headOf returns a stored request up to its body, or nil if record is none.
func headOf(record []byte) []byte {
	record = record[:min(len(record), Overhead)]
	rest, ok := bytes.CutPrefix(record, []byte(prefix))
	if !ok {
		return nil
	}
	for range 3 { // the method, the target and the header
		var err error
		if rest, err = decoding.UnmarshalFirst(rest, new(skipped)); err != nil {
			return nil
		}
	}
	return record[:len(record)-len(rest)]
}
