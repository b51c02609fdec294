package uplink

// An edge says in each batch which order it keeps, and a hub that would lose that order refuses the batch
// (docs/weida/protocol.md, "Record batches").
const (
	// OrderExtension holds the Order of a batch. On the confirm, it means that the hub keeps that order.
	OrderExtension = 74
	// CodeOrderLost is the code of the refusal.
	CodeOrderLost = 66
)

// Order is what the user of an edge has asked for. The zero value is no order.
type Order struct {
	Key           string // drain.order_key
	NeverOvertake bool
	// HasOtherReceivers says that the edge may fail over to another key.
	HasOtherReceivers bool
}

// The bits of the first byte of OrderExtension. The key follows.
const (
	neverOvertakeBit = 1 << iota
	otherReceiversBit
)

// IsSet reports whether o is an order.
func (o Order) IsSet() bool { return o.Key != "" || o.NeverOvertake }

// String returns the value of OrderExtension.
func (o Order) String() string {
	var bits byte
	if o.NeverOvertake {
		bits |= neverOvertakeBit
	}
	if o.HasOtherReceivers {
		bits |= otherReceiversBit
	}
	return string([]byte{bits}) + o.Key
}

// ParseOrder reads the value of OrderExtension. It ignores unknown bits.
func ParseOrder(value string) Order {
	if value == "" {
		return Order{}
	}
	return Order{
		Key: value[1:], NeverOvertake: value[0]&neverOvertakeBit != 0, HasOtherReceivers: value[0]&otherReceiversBit != 0,
	}
}
