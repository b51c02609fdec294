//go:build linux

package fleet

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// displacedFleet is an edge whose preferred hub has been restarted, and so has lost it to the other hub.
type displacedFleet struct {
	*testFleet
	edge, preferred, other *launch.Node
	pushed                 int

	mu      sync.Mutex
	arrived []int
}

func newDisplacedFleet(t *testing.T) *displacedFleet {
	const order = "[drain]\norder_key = '{.key}'\n"
	f := &displacedFleet{testFleet: newTestFleet(t)}
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ N int }
		if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
			t.Error(err)
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.arrived = append(f.arrived, event.N)
	}))
	t.Cleanup(endpoint.Close)
	sink := fmt.Sprintf("[sink]\ntype = 'http'\n[sink.http]\nurl = %q\n", endpoint.URL)
	f.preferred = f.weir(weirtest.Binary(t), order+launch.HubSettings(testaddr.Reserve(t))+sink)
	f.other = f.weir(weirtest.Binary(t), order+launch.HubSettings(testaddr.Reserve(t))+sink)
	f.edge = f.weir(weirtest.Binary(t), order+launch.EdgeSettings(f.url(f.preferred)+","+f.url(f.other)))
	f.push()
	if f.home().URL != f.url(f.preferred) {
		f.preferred, f.other = f.other, f.preferred
	}
	f.settle(f.preferred)
	f.must(f.preferred.Stop())
	f.push()
	f.must(f.preferred.Start())
	return f
}

// push returns once a hub has the next event.
func (f *displacedFleet) push() {
	f.run(f.edge, fmt.Sprintf("{\"key\":1,\"n\":%d}\n", f.pushed), "push")
	f.pushed++
	f.settle(f.edge)
}

func (f *displacedFleet) home() admin.Receiver {
	all := f.status(f.edge).Sinks[0].Receivers
	return all[slices.IndexFunc(all, func(r admin.Receiver) bool { return r.Home })]
}

// pushUntil pushes about one event a second.
func (f *displacedFleet) pushUntil(what string, isReached func() bool) {
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	launchtest.Until(f.t, what, func() bool {
		<-pace.C
		f.push()
		return isReached()
	})
}

func (f *displacedFleet) wantAllInOrder() {
	f.settle(f.preferred, f.other)
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.arrived) != f.pushed || !slices.IsSorted(f.arrived) {
		f.t.Errorf("of %d events, these have arrived: %v", f.pushed, f.arrived)
	}
}

func TestAnEdgeReturnsOnlyOnceItsHomeHasDelivered(t *testing.T) {
	testtier.Full(t)
	f := newDisplacedFleet(t)
	f.run(f.other, "", "drain", "pause")
	f.push()
	launchtest.Until(t, "a failed attempt", func() bool { return strings.Contains(f.home().Displaced, "did not confirm") })
	f.run(f.other, "", "drain", "resume")
	f.pushUntil("the return", func() bool { return f.home().Preferred })
	f.push()
	f.wantAllInOrder()
}
