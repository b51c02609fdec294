package broker

import (
	"slices"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/internal/origin"
)

const (
	// hubUnsettled is the default of Config.MaxUnsettled for a consumer that takes batches. It is several
	// batches, so that the syncs of the broker and of the hub overlap.
	hubUnsettled = 16 << 10
	// deliveryMessages and deliveryBytes limit a batch of deliveries.
	deliveryMessages = 2048
	deliveryBytes    = 2 << 20
)

// takeLocked removes the deliveries for the next transfer from the queue of c.
func (c *consumer) takeLocked() []Delivery {
	n := min(1, len(c.queue))
	if n == 1 && c.batches {
		n = batchLength(c.queue)
	}
	taken := slices.Clone(c.queue[:n])
	clear(c.queue[:n])
	c.queue = c.queue[n:]
	return taken
}

// batchLength returns how many of the first deliveries share a batch. A redelivery goes alone: a consumer can
// return a batch only whole, and so it can then return just the message that it refuses.
func batchLength(queue []Delivery) int {
	size := 0
	for n, d := range queue {
		size += d.Message.charge() + origin.Free(d.Message.Origin)
		full := n == deliveryMessages || size > deliveryBytes
		if full || d.Attempt > 1 || d.Key != queue[0].Key {
			return max(1, n)
		}
	}
	return len(queue)
}

// encodeBatch returns the transfer for several messages.
func (s *queueServer) encodeBatch(messages []*Message) (weida.Meta, []byte) {
	records := make([]uplink.Record, len(messages))
	var envelopes uplink.Envelopes
	var origin []byte
	unknown := new(uplink.Head)
	for i, m := range messages {
		records[i] = uplink.Record{Head: unknown, ID: record.ID(m.ID)}
		if m.Origin != "" {
			origin = append(origin[:0], m.Origin...)
			if r, err := envelopes.Parse(origin); err == nil { // otherwise it keeps at least its id
				records[i] = r
				records[i].Details = slices.Clone(r.Details) // origin is used again
			}
		}
		records[i].Payload = m.Body
	}
	header, body := s.codec.Encode(records)
	return weida.Meta{
		ContentLen: uint64(len(body)), Topic: messages[0].Topic,
		Extensions: []weida.Extension{{Key: uplink.BatchExtension, Value: header.String()}},
	}, body
}

// takesBatches gives a subscription the window of a hub.
func (q *Queue) takesBatches(key Key) {
	if i, exists := q.find(key); exists {
		q.subs[i].batches = true
		q.scan()
	}
}

// returnBatch takes back the deliveries of a batch, and returns how many were outstanding. Which of them has
// failed is unknown, so none counts as an attempt.
func (q *Queue) returnBatch(batch []Delivery) (n uint64) {
	for _, d := range batch {
		if q.outstanding(d) {
			e := q.bySeq.Get(d.Seq)
			e.excused++
			q.takeBack(e)
			q.putBack(e)
			n++
		}
	}
	q.scan()
	return n
}
