package wire

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Keys of a guarantee set (docs/weida/protocol.md, "Guarantees").
const (
	guaranteeDelivery = iota
	guaranteeAcknowledgement
	guaranteeDurability
	guaranteeReplicas
	guaranteeOrdering
	guaranteeDeduplication
	guaranteeDedupWindow
	guaranteeBackpressure
	guaranteeProducerNaming
	guaranteeControlIsolated
)

// Guarantees holds one level for each dimension. The zero value is the default set, called core,
// which applies to a peer that declares no guarantees.
type Guarantees struct {
	Delivery        Delivery
	Acknowledgement Acknowledgement
	// Durability is only valid with AckStored and AckReplicated.
	Durability Durability
	// Replicas is the replica count including the leader: at least 2, or 0 if unspecified. It is
	// only valid with AckReplicated.
	Replicas      uint64
	Ordering      Ordering
	Deduplication Deduplication
	// DedupWindowMillis is the window of DedupBounded and 0 otherwise.
	DedupWindowMillis uint64
	Backpressure      Backpressure
	ProducerNaming    ProducerNaming
	ControlIsolated   bool
}

// Delivery is the guarantee on how many times a message arrives.
type Delivery uint8

// Delivery guarantees, weakest first.
const (
	BestEffort Delivery = iota
	AtMostOnce
	AtLeastOnce
)

// Acknowledgement is the highest level that the link can report. The constants are their wire
// values minus one, so that the zero value is the default.
type Acknowledgement int8

// Acknowledgement levels, weakest first.
const (
	AckNone             Acknowledgement = -1
	AckTransportReceipt Acknowledgement = 0
	AckAccepted         Acknowledgement = 1
	AckStored           Acknowledgement = 2
	AckReplicated       Acknowledgement = 3
	AckProcessed        Acknowledgement = 4
)

// Durability is the kind of failure that a stored message survives. The constants are their wire
// values plus one, so that the zero value means unspecified.
type Durability uint8

// Durability levels.
const (
	DurabilityUnstated Durability = iota
	// Written survives a process crash.
	Written
	// Flushed survives a power cut.
	Flushed
)

// Ordering is the guarantee on the order of transfers.
type Ordering uint8

// Ordering guarantees, weakest first.
const (
	OrderNone Ordering = iota
	// OrderDetect numbers a producer's transfers, so that the receiver sees gaps.
	OrderDetect
	// OrderReassemble holds transfers back until their predecessors have arrived.
	OrderReassemble
	OrderPerKey
	OrderTotal
)

// Deduplication selects which duplicates the receiver drops.
type Deduplication uint8

// Deduplication guarantees, weakest first.
const (
	DedupNone Deduplication = iota
	// DedupBounded drops duplicates within a time window.
	DedupBounded
	DedupDurable
)

// Backpressure is the policy for messages that exceed the available capacity. Its values are not
// ordered.
type Backpressure uint8

// Backpressure policies.
const (
	Block Backpressure = iota
	RejectOverflow
	DropOverflow
	Spill
	Coalesce
)

// ProducerNaming selects how producers are identified. Its values are not ordered.
type ProducerNaming uint8

// Producer naming schemes.
const (
	NamedByFingerprint ProducerNaming = iota
	NamedStably
)

// stored reports whether Durability applies to this level.
func (a Acknowledgement) stored() bool { return a == AckStored || a == AckReplicated }

// Check returns ErrValue for an undefined value and ErrGuarantees for an invalid combination.
func (g Guarantees) Check() error {
	switch {
	case g.Delivery > AtLeastOnce, g.Acknowledgement < AckNone, g.Acknowledgement > AckProcessed,
		g.Durability > Flushed,
		g.Ordering > OrderTotal, g.Deduplication > DedupDurable, g.Backpressure > Coalesce,
		g.ProducerNaming > NamedStably:
		return ErrValue
	case g.Durability != DurabilityUnstated && !g.Acknowledgement.stored(),
		g.Replicas != 0 && (g.Acknowledgement != AckReplicated || g.Replicas < 2),
		g.DedupWindowMillis != 0 && g.Deduplication != DedupBounded,
		g.Backpressure == Coalesce && g.Ordering == OrderReassemble:
		return ErrGuarantees
	}
	return nil
}

// levels returns the wire keys and values of the dimensions that differ from core.
func (g Guarantees) levels() map[uint64]uint64 {
	isolated := uint64(0)
	if g.ControlIsolated {
		isolated = 1
	}
	levels := map[uint64]uint64{
		guaranteeDelivery: uint64(g.Delivery), guaranteeReplicas: g.Replicas,
		guaranteeOrdering: uint64(g.Ordering), guaranteeDeduplication: uint64(g.Deduplication),
		guaranteeBackpressure: uint64(g.Backpressure), guaranteeProducerNaming: uint64(g.ProducerNaming),
		guaranteeControlIsolated: isolated,
	}
	maps.DeleteFunc(levels, func(_, level uint64) bool { return level == 0 })
	if g.Acknowledgement != AckTransportReceipt {
		levels[guaranteeAcknowledgement] = uint64(g.Acknowledgement + 1)
	}
	if g.Durability != DurabilityUnstated {
		levels[guaranteeDurability] = uint64(g.Durability - 1)
	}
	if g.Deduplication == DedupBounded {
		levels[guaranteeDedupWindow] = g.DedupWindowMillis
	}
	return levels
}

// read decodes and validates a guarantee set.
func (g *Guarantees) read(v value) error {
	window := false
	err := v.pairs(ErrValueType, func(key uint64, v value) error {
		if key > guaranteeControlIsolated {
			return v.skip()
		}
		window = window || key == guaranteeDedupWindow
		var level uint64
		if err := v.number(&level); err != nil {
			return err
		}
		return g.set(key, level)
	})
	switch {
	case err != nil:
		return err
	case window != (g.Deduplication == DedupBounded):
		return ErrGuarantees
	}
	return g.Check()
}

// set sets one dimension from its wire value. It returns ErrValue if the value is undefined.
func (g *Guarantees) set(key, v uint64) error {
	limits := [...]uint64{
		guaranteeDelivery: uint64(AtLeastOnce), guaranteeAcknowledgement: uint64(AckProcessed +
			1), guaranteeDurability: uint64(Flushed - 1),
		guaranteeReplicas: 1<<64 - 1, guaranteeOrdering: uint64(OrderTotal),
		guaranteeDeduplication: uint64(DedupDurable),
		guaranteeDedupWindow:   1<<64 - 1, guaranteeBackpressure: uint64(Coalesce),
		guaranteeProducerNaming:  uint64(NamedStably),
		guaranteeControlIsolated: 1,
	}
	if v > limits[key] {
		return ErrValue
	}
	switch key {
	case guaranteeDelivery:
		g.Delivery = Delivery(v)
	case guaranteeAcknowledgement:
		g.Acknowledgement = Acknowledgement(v) - 1
	case guaranteeDurability:
		g.Durability = Durability(v) + 1
	case guaranteeReplicas:
		if v < 2 {
			return ErrGuarantees // Check would treat 0 as unspecified
		}
		g.Replicas = v
	case guaranteeOrdering:
		g.Ordering = Ordering(v)
	case guaranteeDeduplication:
		g.Deduplication = Deduplication(v)
	case guaranteeDedupWindow:
		g.DedupWindowMillis = v
	case guaranteeBackpressure:
		g.Backpressure = Backpressure(v)
	case guaranteeProducerNaming:
		g.ProducerNaming = ProducerNaming(v)
	case guaranteeControlIsolated:
		g.ControlIsolated = v == 1
	}
	return nil
}

// lacks returns the first dimension in which g does not satisfy want, or "" if there is none.
func (g Guarantees) lacks(want Guarantees) string {
	switch {
	case g.Delivery < want.Delivery:
		return "delivery"
	case g.Acknowledgement < want.Acknowledgement:
		return "acknowledgement"
	case g.Durability < want.Durability:
		return "durability"
	case g.Replicas < want.Replicas:
		return "replicas"
	case g.Ordering < want.Ordering:
		return "ordering"
	case g.Deduplication < want.Deduplication,
		g.Deduplication == want.Deduplication && g.DedupWindowMillis < want.DedupWindowMillis:
		return "deduplication"
	case g.Backpressure != want.Backpressure:
		return "backpressure"
	case g.ProducerNaming != want.ProducerNaming:
		return "producer naming"
	case want.ControlIsolated && !g.ControlIsolated:
		return "control isolation"
	}
	return ""
}

// String returns the wire keys and values that differ from core, such as "4:1 5:1 6:500", or "core"
// if there are none.
func (g Guarantees) String() string {
	levels := g.levels()
	if len(levels) == 0 {
		return "core"
	}
	s := make([]string, 0, len(levels))
	for _, key := range slices.Sorted(maps.Keys(levels)) {
		s = append(s, fmt.Sprintf("%d:%d", key, levels[key]))
	}
	return strings.Join(s, " ")
}

// Numbered reports whether one-way transfers have sequence numbers, which both ordering and deduplication
// need.
func (g Guarantees) Numbered() bool { return g.Ordering != OrderNone || g.Deduplication != DedupNone }
