package weida

import (
	"encoding/binary"
	"math"

	"github.com/weir-agent/weir/weida/wire"
)

// credit is a Subscriber's account for one filter at one address. The application counts deliveries across
// reconnects, while a queue counts from 0 on each link, so credit translates between the two:
//
//	event                                  the current link is allowed
//	a grant raises the limit by n          n more
//	a reconnect                            what the previous link left unused
//	after it, a grant of n <= inherited    n from now on, because the application has restarted its count
type credit struct {
	limit     uint64 // the highest grant, as the application counts
	inherited uint64 // limit at the last reconnect, or 0 once the application has restarted its count
	allowed   uint64 // the limit for the current link, as the queue counts
	taken     uint64 // messages that Recv has returned from the current link
}

// raise applies a grant that continues the application's count.
func (c *credit) raise(limit uint64) {
	if limit > c.limit {
		c.allowed = saturatingAdd(c.allowed, limit-c.limit)
		c.limit = limit
	}
}

// grant applies a grant that is made while the address is connected.
func (c *credit) grant(limit uint64) {
	restartsCount := limit > 0 && limit <= c.inherited
	if !restartsCount {
		c.raise(limit)
		return
	}
	c.allowed = saturatingAdd(c.taken, limit)
	c.limit = limit
	c.inherited = 0
}

// reconnect moves the unused credit to a new link.
func (c *credit) reconnect() {
	c.allowed -= min(c.taken, c.allowed)
	c.taken = 0
	c.inherited = c.limit
}

func saturatingAdd(a, b uint64) uint64 { return a + min(b, math.MaxUint64-a) }

// credits holds the accounts of one address, by filter.
type credits map[string]*credit

// charge counts a delivery. A delivery does not name its filter, so if several match, it goes to the first
// that has credit left.
func (all credits) charge(filters []string, meta *IncomingMeta) {
	var payer *credit
	for _, filter := range filters {
		c := all[filter]
		if c == nil || !wire.Match(filter, meta.Topic.Value) {
			continue
		}
		payer = c
		if c.taken < c.allowed {
			break
		}
	}
	if payer != nil {
		payer.taken = saturatingAdd(payer.taken, messagesIn(meta))
	}
}

// batchExtension starts with the number of records in a delivery (docs/weida/protocol.md, "Record batches").
const batchExtension = 66

// messagesIn returns the credit that a delivery uses.
func messagesIn(meta *IncomingMeta) uint64 {
	header, isBatch := meta.Extension(batchExtension)
	if !isBatch {
		return 1
	}
	records, _ := binary.Uvarint([]byte(header)) // 0 if it is malformed
	return records
}
