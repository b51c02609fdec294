package uplink

import (
	"errors"
	"fmt"
	"io"
)

// How batches appear in the weida protocol.
const (
	// TakesRequests and TakesDeliveries are the capabilities of a peer that takes batches from producers, and
	// from a queue.
	TakesRequests   = 0x77656903
	TakesDeliveries = 0x77656904
	// TakesOrdered is the capability of a peer that has TakesRequests and obeys Header.Ordered.
	TakesOrdered = 0x77656907
	// SilentFilter is subscribed to by a cluster node while the consumer that it relays is not responding. It gets
	// no credit, so it has no effect on an owner that does not know it.
	SilentFilter = "_weida.silent"
	// IDExtension holds the id of a single message.
	IDExtension = 64
	// BatchExtension holds the Header of a batch, and on its confirm a Share or nothing.
	BatchExtension = 66
	// Between the nodes of a cluster, OriginExtension holds the envelope of a single message. SenderExtension
	// identifies the producer of a batch, and NameExtension has its name.
	OriginExtension = 67
	SenderExtension = 68
	NameExtension   = 69

	// CodeTooLarge and CodeLater are the error codes for a batch that is refused because of its size, and for a
	// reason that has nothing to do with its records.
	CodeTooLarge = 64
	CodeLater    = 65
)

// ErrNoMemory means that a receiver's memory for what peers send is in use.
var ErrNoMemory = errors.New("too many senders have records on the way: send these later")

// Transfer is a payload that arrives, and the budget of its link. *weida.IncomingTransfer is one.
type Transfer interface {
	io.Reader
	Hold(n int) bool
	Release(n int)
}

// ReadBody reads a payload of at most limit bytes. It takes memory from the budget only as the bytes arrive. The
// caller releases cap(body). hint is the length that the sender has declared, or 0.
func ReadBody(t Transfer, hint uint64, limit int) (body []byte, err error) {
	const firstRead = 16 << 10
	for err == nil && len(body) <= limit {
		if len(body) == cap(body) {
			size := min(max(firstRead, 2*len(body)), limit+1) // one more byte, to see the end
			if hint > 0 && uint64(len(body)) <= hint && hint < uint64(size) {
				size = int(hint) + 1
			}
			if !t.Hold(size - cap(body)) {
				err = ErrNoMemory
				break
			}
			body = append(make([]byte, 0, size), body...)
		}
		var n int
		n, err = t.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
	}
	if len(body) > limit {
		err = fmt.Errorf("%w: its body has more than %d bytes", ErrTooLarge, limit)
	}
	if errors.Is(err, io.EOF) {
		return body, nil
	}
	t.Release(cap(body))
	return nil, err
}
