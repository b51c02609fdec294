// Package batchhash computes many SHA-256 digests at once, which is up to several times as fast as one after
// another. On amd64, each message takes a lane of the vector registers or of the SHA unit. Other processors, and
// builds with the tag purego, use crypto/sha256.
package batchhash

//go:generate go run -C gen . -out ../blocks_amd64.s -stubs ../blocks_amd64.go -pkg batchhash

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/weir-agent/weir/wab/record"
)

// maxWaiting limits the memory of a Batch. It is enough to keep all lanes busy for most of the time.
const maxWaiting = 128

// Batch collects messages. A digest is written at some time before the next Flush returns, and until then the
// caller must leave it and the message alone. The zero value is ready to use. It is not safe for concurrent use.
type Batch struct {
	waiting []message
	heads   []byte // of the ids that wait
	lanes   *lanes // allocated when first needed
}

// message is head followed by body.
type message struct {
	head, body []byte
	digest     *[sha256.Size]byte
}

func (m *message) size() int { return len(m.head) + len(m.body) }

func (m *message) hashAlone() {
	h := sha256.New()
	h.Write(m.head)
	h.Write(m.body)
	h.Sum(m.digest[:0])
}

// Add sets digest to the SHA-256 of head followed by body.
func (b *Batch) Add(digest *[sha256.Size]byte, head, body []byte) {
	// A literal would be built on the stack and then copied, which stalls the processor.
	b.waiting = append(b.waiting, message{})
	m := &b.waiting[len(b.waiting)-1]
	m.head = head
	m.body = body
	m.digest = digest
	if len(b.waiting) == maxWaiting {
		b.Flush()
	}
}

// AddID sets id to record.ComputeID of the other arguments.
func (b *Batch) AddID(id *record.ID, segment string, index uint64, payload []byte) {
	start := len(b.heads)
	b.heads = binary.LittleEndian.AppendUint64(b.heads, uint64(len(segment)))
	b.heads = append(b.heads, segment...)
	b.heads = binary.LittleEndian.AppendUint64(b.heads, index)
	b.heads = binary.LittleEndian.AppendUint64(b.heads, uint64(len(payload)))
	b.Add((*[sha256.Size]byte)(id), b.heads[start:], payload)
}

// Flush writes the remaining digests, and lets go of the messages.
func (b *Batch) Flush() { b.flushWith(usableKernels()) }

func (b *Batch) flushWith(kernels []kernel) {
	rest := b.waiting
	for _, k := range kernels {
		n := k.selectFrom(rest)
		if n == 0 {
			continue
		}
		if b.lanes == nil {
			b.lanes = new(lanes)
		}
		b.lanes.hash(k, rest[:n])
		rest = rest[n:]
	}
	for i := range rest {
		rest[i].hashAlone()
	}
	clear(b.waiting)
	b.waiting = b.waiting[:0]
	b.heads = b.heads[:0]
}
