package filesource

import (
	"cmp"
	"slices"
)

// A container's log interleaves two outputs, and each can be in the middle of a message. So that one does not hold
// back the other, the offset moves past the lines of an incomplete message, and the stream holds their text in
// memory. The position says where that text begins. It is saved with every append, so after a restart the text is
// read again (restore.go), and each message is still stored exactly once.

// The indexes of held.Outputs.
const (
	stdout = iota
	stderr
	otherOutput // lines in no container format
	outputs
)

// maxEarlierFiles limits the rotations within one message, and so the size of a position.
const maxEarlierFiles = 16

// held is the text before a stream's offset that is not stored yet. A position shares it with its copies, so it is
// replaced and never changed.
type held struct {
	Outputs [outputs]heldOutput `cbor:"1,keyasint"`
	// Earlier lists the rotated files that have some of the text, oldest first.
	Earlier []earlierFile `cbor:"2,keyasint,omitempty"`

	// Offset, Tail and Digest are those of the position, and are set only in its stored form.
	Offset int64       `cbor:"3,keyasint"`
	Tail   fingerprint `cbor:"4,keyasint"`
	Digest digest      `cbor:"5,keyasint"`

	inMemory bool // false after a restart, until the text is read again
}

// heldOutput is what one output holds: a multiline record that more lines may continue, and then a line of which
// the runtime has written only some parts.
type heldOutput struct {
	From  location `cbor:"1,keyasint"`           // of its first byte; zero if it holds nothing
	Bytes int64    `cbor:"2,keyasint,omitempty"` // of both messages
	Grew  int64    `cbor:"3,keyasint,omitempty"` // when its last line was read

	record, line message
}

// message is a text that is being assembled. The zero value is none.
type message struct {
	entry
	from location
}

func (m *message) exists() bool { return m.from.Stream != "" }

// location is a place in a container's output.
type location struct {
	_      struct{} `cbor:",toarray"`
	Stream string   // the ID of the stream
	Offset int64    // of a line in the stream
	Skip   int      // how many bytes of that line's message are stored
}

// earlierFile is a stream that has handed its held text to its successor, at the offset End.
type earlierFile struct {
	_      struct{} `cbor:",toarray"`
	Stream string
	End    int64
}

func outputIndex(name string) int {
	switch name {
	case "stdout":
		return stdout
	case "stderr":
		return stderr
	}
	return otherOutput
}

// settled returns h with the stored fields up to date, or nil if it holds nothing.
func (h held) settled() *held {
	holds := false
	firstNeeded := len(h.Earlier)
	for i := range h.Outputs {
		o := &h.Outputs[i]
		o.From = cmp.Or(o.record.from, o.line.from)
		o.Bytes = int64(len(o.record.text) + len(o.line.text))
		if o.From.Stream != "" {
			holds = true
			firstNeeded = min(firstNeeded, h.fileIndex(o.From))
		}
	}
	if !holds {
		return nil
	}
	h.Earlier = h.Earlier[firstNeeded:]
	h.inMemory = true
	return &h
}

// fileIndex returns the index in h.Earlier of the file with a location, or its length for the stream's own file.
func (h *held) fileIndex(at location) int {
	if i := slices.IndexFunc(h.Earlier, func(f earlierFile) bool { return f.Stream == at.Stream }); i >= 0 {
		return i
	}
	return len(h.Earlier)
}

// bytes returns the length of the held text. h may be nil.
func (h *held) bytes() (n int64) {
	if h == nil {
		return 0
	}
	for i := range h.Outputs {
		n += h.Outputs[i].Bytes
	}
	return n
}

func (h *held) valid() bool {
	if h == nil {
		return true
	}
	return !slices.ContainsFunc(h.Outputs[:], func(o heldOutput) bool { return o.From.Offset < 0 || o.From.Skip < 0 })
}

// storedEnd returns the offset before which all text is stored.
func (p *position) storedEnd() int64 {
	end := p.Offset
	if p.Held == nil {
		return end
	}
	for i := range p.Held.Outputs {
		switch from := p.Held.Outputs[i].From; from.Stream {
		case "":
		case p.ID:
			end = min(end, from.Offset)
		default:
			end = 0
		}
	}
	return end
}

// storedForm returns p with an offset before the held text. A release that does not know Held then stores some
// lines again, and skips none in this file.
func (p position) storedForm() position {
	if p.Held == nil {
		return p
	}
	h := *p.Held
	h.Offset, h.Tail, h.Digest = p.Offset, p.Tail, p.Digest
	p.Offset = p.storedEnd()
	p.Tail, p.Digest = fingerprint{}, digest{}
	p.Held = &h
	return p
}

// loadedForm undoes storedForm.
func (p position) loadedForm() position {
	if h := p.Held; h != nil {
		p.Offset, p.Tail, p.Digest = h.Offset, h.Tail, h.Digest
	}
	return p
}
