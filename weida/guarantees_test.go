package weida

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/wire"
)

// eachGuarantee runs a test for each set that the library offers, and so can agree on.
func eachGuarantee(t *testing.T, run func(t *testing.T, g Guarantees)) {
	for order := range wire.Ordering(5) {
		for dedup := range wire.Deduplication(3) {
			g := Guarantees{Ordering: order, Deduplication: dedup}
			if dedup == wire.DedupBounded {
				g.DedupWindowMillis = 600_000
			}
			rt, err := NewRuntime(Options{Offered: g})
			if err != nil {
				wantErr(t, err, ErrUnsupported)
				continue
			}
			check(t, rt.Shutdown())
			t.Run(fmt.Sprintf("ordering %d, deduplication %d", order, dedup), func(t *testing.T) { run(t, g) })
		}
	}
}

func TestReceiverKeepsEveryAgreedGuarantee(t *testing.T) {
	// What the application gets of 0 2 1 1 3, by ordering and deduplication. "!" marks a gap.
	want := [3][2]string{{"02113", "0213"}, {"0!2113", "0!213"}, {"01213", "0123"}}
	eachGuarantee(t, func(t *testing.T, g Guarantees) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			s := r.server(Options{Offered: g, Required: g})
			pull, l := must1(s.Puller("/p"))(t), r.rawOffering(s, g)
			for _, n := range numbered(0, 2, 1, 1, 3) {
				sendNumbered(t, l, wire.Data{Endpoint: message.NonZero("/p"), Sequence: wire.Some(n)})
				time.Sleep(10 * time.Millisecond) // fake time
			}
			got := ""
			for last := ""; last != "3"; got += last {
				in := must1(pull.Recv(deadline(t)))(t)
				if in.Meta().Gap != (Gap{}) {
					got += "!"
				}
				last = collect(t, in)
			}
			if want := want[g.Ordering][g.Deduplication]; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		})
	})
}

func TestSendersNumberForEveryAgreedGuarantee(t *testing.T) {
	eachGuarantee(t, func(t *testing.T, g Guarantees) {
		overEach(t, func(t *testing.T, r *rig) {
			o := Options{Offered: g, Required: g, Unordered: true}
			s := r.server(o)
			pull, pub := must1(s.Puller("/p"))(t), must1(s.Publisher("/news"))(t)
			push, sub := r.runtime(o).Pusher(ClientTLS{}), r.subscriber(o, s.url("/news"), "")
			connect(t, push, s.url("/p"))
			s.subscribers(t, "/news", 1, 1)
			for n := range uint64(2) {
				check(t, push.Send(t.Context(), Meta{}, nil))
				must1(pub.Publish(Meta{}, nil))(t)
				want := Some(n)
				if g == (Guarantees{}) {
					want = Opt[uint64]{}
				}
				pushed, published := must1(pull.Recv(deadline(t)))(t), must1(sub.Recv(deadline(t)))(t)
				for _, in := range []*IncomingTransfer{pushed, published} {
					if got := in.Meta().Sequence; got != want {
						t.Errorf("%s: got the number %v, want %v", in.Meta().Endpoint, got, want)
					}
					collect(t, in)
				}
			}
		})
	})
}
