package batchhash

import (
	"crypto/fips140"
	"crypto/sha256"
	"slices"
	"sync"
)

// kernel is SHA-256's compression function for several messages.
type kernel struct {
	name  string
	lanes int
	// breakEven is how many lanes must be busy for it to beat the next choice.
	breakEven int
	// run updates the digest of each lane with that many blocks, at least one, from the lane's offset in data.
	run func(digests *[maxLanes][sha256.Size]byte, data *byte, offsets *[maxLanes]int, blocks int)
}

// usableKernels returns the kernels to use, the fastest first. Receivers drop records by their ids, so a wrong id
// could lose one. A kernel therefore has to prove itself on this processor or emulator.
var usableKernels = sync.OnceValue(func() []kernel {
	if fips140.Enabled() {
		return nil // only the standard library is validated
	}
	return slices.DeleteFunc(supportedKernels(), kernel.miscalculates)
})

// miscalculates compares k with crypto/sha256, on enough messages to use each lane more than once.
func (k kernel) miscalculates() bool {
	const count, step = 3 * maxLanes, 23
	text := make([]byte, count*step)
	for i := range text {
		text[i] = byte(i * i % 251)
	}
	messages := make([]message, count)
	for i := range messages {
		messages[i] = message{body: text[i*step:], digest: new([sha256.Size]byte)}
	}
	new(lanes).hash(k, messages)
	return slices.ContainsFunc(messages, func(m message) bool { return *m.digest != sha256.Sum256(m.body) })
}

// selectFrom moves the messages that k should hash to the front, and returns their number. It leaves out those
// that are so long that the others could not keep enough lanes busy beside them.
func (k kernel) selectFrom(messages []message) (n int) {
	total := 0
	for i := range messages {
		total += messages[i].size()
	}
	longest := total / k.breakEven
	for i := range messages {
		if messages[i].size() > longest {
			continue
		}
		if i != n {
			messages[n], messages[i] = messages[i], messages[n]
		}
		n++
	}
	if n < k.breakEven {
		return 0
	}
	return n
}
