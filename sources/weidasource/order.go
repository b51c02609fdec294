package weidasource

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

var errSeveralHubs = errors.New("never_overtake needs a single hub, because a second one would deliver later records " +
	"while the first still has earlier ones: list one hub in the edge's sink.weida.url")

// checkOrder fails unless each record would go to at least one sink that keeps the order of its edge. The error is for
// that edge, and names the setting that the hub lacks.
func (s *Source) checkOrder(wanted uplink.Order, records []uplink.Record) error {
	if !wanted.IsSet() {
		return nil
	}
	if wanted.NeverOvertake && wanted.HasOtherReceivers {
		return errSeveralHubs
	}
	checked := ""
	for i := range records {
		path := PlainPath
		if records[i].Kind == record.KindRequest {
			path = s.store.requests.Of(records[i].Payload).path
		}
		hasNoKey := wanted.Key != "" && storedhttp.IsOTLP(path) // A request has many items.
		if path == checked || path == "" || hasNoKey {          // The store refuses a record without a path.
			continue
		}
		checked = path
		if lacking := lacks(s.hub.Downstream.OrdersOf(s.hub.Sinks(path)), wanted); lacking != "" {
			return fmt.Errorf("the hub would lose the order of these records: at the hub, %s for a sink, and run "+
				"weir reload", lacking)
		}
	}
	return nil
}

// lacks says what to set so that one of the sinks keeps the wanted order, or returns "" if one does. A record that has no
// sink is refused for that reason.
func lacks(sinks []order.Settings, wanted uplink.Order) string {
	keepsKey := func(sink order.Settings) bool { return keepsTogether(sink, wanted.Key) }
	keepsAll := func(sink order.Settings) bool { return keepsKey(sink) && (sink.NeverOvertake || !wanted.NeverOvertake) }
	switch {
	case len(sinks) == 0 || slices.ContainsFunc(sinks, keepsAll):
		return ""
	case slices.ContainsFunc(sinks, keepsKey):
		return "set drain.never_overtake = true"
	case wanted.Key == "":
		return "set drain.never_overtake = true and no order_key"
	case wanted.NeverOvertake:
		return fmt.Sprintf("set drain.order_key = %.80q and never_overtake = true", wanted.Key)
	}
	return fmt.Sprintf("set drain.order_key = %.80q", wanted.Key)
}

// keepsTogether reports whether a sink keeps the order of any two records that an edge sends with the same value of key.
// A key with fewer fields does too.
func keepsTogether(sink order.Settings, key string) bool {
	if sink.OrderKey == "" {
		return sink.NeverOvertake
	}
	own, _ := field.Parse(sink.OrderKey) // The configuration has been checked.
	edges, _ := field.Parse(key)         // An invalid key has no fields.
	same := append(edges.Fields(), "peer", "shard")
	return !slices.ContainsFunc(own.Fields(), func(name string) bool { return !slices.Contains(same, name) })
}
