package fleet

import (
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// certifiedHub starts a hub that authorizes what the CA has certified.
func (f *testFleet) certifiedHub(settings string) *launch.Node {
	f.certify("ca.pem", "ca", 500)
	source := fmt.Sprintf("[source.weida]\nlisten = ['127.0.0.1:0']\nca_file = %q\n", f.at("ca.pem"))
	return f.weir(weirtest.Binary(f.t), source+settings)
}

// pod starts an edge with a certificate for name. Edges of one name share their key.
func (f *testFleet) pod(hub *launch.Node, name string) *launch.Node {
	f.certify(fmt.Sprintf("%d/d/identity/identity.pem", len(f.nodes)), name, 100)
	return f.weir(weirtest.Binary(f.t), launch.EdgeSettings(f.url(hub))+"keep_alive = '100ms'\n")
}

func TestAHubKeepsOnlyTheDepartedEdgesThatMatter(t *testing.T) {
	f := newTestFleet(t)
	hub := f.certifiedHub("peers = ['listed ca']\nforget_stopped = true\n")
	f.wantAfterDepartures(hub, map[string]uint64{"listed": 0, "undelivered": 3})
}

// In a fixed fleet, an edge that somebody has stopped must trip the alert for silent edges.
func TestAHubKeepsEveryDepartedEdgeByDefault(t *testing.T) {
	f := newTestFleet(t)
	hub := f.certifiedHub("peers = ['listed ca']\n")
	f.wantAfterDepartures(hub, map[string]uint64{"done": 0, "listed": 0, "undelivered": 3})
}

// wantAfterDepartures starts and stops three edges, of which one leaves three records behind. It then checks which of
// them the hub lists, and their backlogs.
func (f *testFleet) wantAfterDepartures(hub *launch.Node, want map[string]uint64) {
	t := f.t
	var edges []*launch.Node
	for _, name := range []string{"done", "listed", "undelivered"} {
		edge := f.pod(hub, name)
		edges = append(edges, edge)
		f.run(edge, "", "drain", "pause")
		f.run(edge, "a\nb\n", "push")
	}
	launchtest.Until(t, "the backlog of each edge", func() bool {
		_, backlog := f.status(hub).Hubs[0].Totals()
		return backlog == 6
	})

	// Each edge stops right after its backlog has changed, so only the report at its exit has the new figure.
	for _, edge := range edges[:2] {
		f.run(edge, "", "drain", "resume")
		f.settle(edge)
		f.must(edge.Stop())
	}
	f.run(edges[2], "c\n", "push")
	f.must(edges[2].Stop())

	var left admin.Hub
	launchtest.Until(t, "the end of the links", func() bool {
		left = f.status(hub).Hubs[0]
		connected, _ := left.Totals()
		return connected == 0
	})
	backlogs := map[string]uint64{}
	for _, e := range left.Edges {
		backlogs[e.Name] = *e.Backlog
	}
	if !maps.Equal(backlogs, want) {
		t.Errorf("the hub lists %v, want %v", backlogs, want)
	}
	response, err := hub.Admin().Client().Get("http://weir/metrics")
	f.must(err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	f.must(err)
	edgeCount := fmt.Sprintf(`weir_hub_edges{source="weida"} %d`, len(want))
	for _, line := range []string{edgeCount, `weir_hub_edge_backlog_records{source="weida"} 3`} {
		if !strings.Contains(string(metrics), line+"\n") {
			t.Errorf("the metrics lack %s", line)
		}
	}
}

// A shop that loses its power must still trip the alert for silent edges, although it has no entry and no backlog.
func TestAHubKeepsAnEdgeThatFallsSilent(t *testing.T) {
	testtier.Full(t)
	f := newTestFleet(t)
	hub := f.certifiedHub("forget_stopped = true\n")
	f.certify(fmt.Sprintf("%d/d/identity/identity.pem", len(f.nodes)), "shop", 100)
	edge := f.weir(weirtest.Binary(t), launch.EdgeSettings(f.url(hub))+"keep_alive = '100ms'\nidle_timeout = '1s'\n")
	f.run(edge, "a\n", "push")
	launchtest.Until(t, "the record, and a backlog of 0", func() bool {
		edges := f.status(hub).Hubs[0].Edges
		return len(edges) == 1 && edges[0].Records == 1 && *edges[0].Backlog == 0
	})
	f.must(edge.Kill())
	launchtest.Until(t, "the end of the link", func() bool {
		connected, _ := f.status(hub).Hubs[0].Totals()
		return connected == 0
	})
	if edges := f.status(hub).Hubs[0].Edges; len(edges) != 1 {
		t.Errorf("the hub lists %+v", edges)
	}
}

// The key of the other pods shows that the hub has had the time to notice.
func TestAKeyThatIsSharedOnPurposeRaisesNoWarning(t *testing.T) {
	f := newTestFleet(t)
	hub := f.certifiedHub("peers = ['deployment ca shared']\n")
	first := f.pod(hub, "deployment")
	f.pod(hub, "deployment")
	f.pod(hub, "image")
	f.pod(hub, "image")
	f.awaitCondition(hub, "key_shared", `share the key of "image"`)
	if keys := f.status(hub).Hubs[0].SharedKeys; len(keys) != 1 {
		t.Errorf("the hub reports %+v", keys)
	}
	f.run(first, "a\n", "push")
	f.settle(first)

	// This follows the condition's advice.
	settings := strings.Replace(f.read("0/config.toml"), "shared'", "shared', 'image ca shared'", 1)
	weirtest.WriteFile(t, f.at("0/config.toml"), settings)
	f.run(hub, "", "reload")
	f.awaitGoodFleet(hub, 2)
}
