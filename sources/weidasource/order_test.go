package weidasource

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/format/uplink"
)

func TestAHubNamesWhatItLacksForAnOrder(t *testing.T) {
	type sink = order.Settings
	keyed, gapless := uplink.Order{Key: "{.tenant}/{.order}"}, uplink.Order{Key: "{.order}", NeverOvertake: true}
	strict := uplink.Order{NeverOvertake: true}
	for _, c := range []struct {
		edge uplink.Order
		hub  sink
		want string
	}{
		{keyed, sink{OrderKey: "{.order}-{.tenant}"}, ""},
		{keyed, sink{OrderKey: "{peer}/{.tenant}"}, ""},
		{keyed, sink{NeverOvertake: true}, ""},
		{keyed, sink{MaxInFlight: 1}, `order_key = "{.tenant}/{.order}"`},
		{keyed, sink{OrderKey: "{.order}/{.event}"}, "order_key"},
		{gapless, sink{OrderKey: "{.order}", NeverOvertake: true}, ""},
		{gapless, sink{OrderKey: "{.order}"}, "set drain.never_overtake = true"},
		{gapless, sink{}, `"{.order}" and never_overtake`},
		{strict, sink{OrderKey: "{peer}", NeverOvertake: true}, ""},
		{strict, sink{OrderKey: "{.order}", NeverOvertake: true}, "no order_key"},
	} {
		got := lacks([]sink{{}, c.hub}, uplink.ParseOrder(c.edge.String()))
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
