package weidasource

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

func TestARecordKeepsItsOriginOverSeveralHops(t *testing.T) {
	first := startHub(t, Options{Anybody: true})
	second := startHub(t, Options{Anybody: true, WebListen: []string{"127.0.0.1:0"}})
	edge := newEdge(t, weidasink.Options{URL: first.URLs()[0]})
	records := acked(1, "a", "/v1/traces?x=1", "b")
	deliver(t, edge, records)
	stored := first.synced(t)
	wantSame(t, stored, records)
	if stored[0].Source != 1 || stored[1].Source != 2 || stored[0].Origin.Peer != edge.Identity() {
		t.Errorf("routes %d and %d, peer %s", stored[0].Source, stored[1].Source, stored[0].Origin.Peer)
	}
	deliver(t, newEdge(t, weidasink.Options{URL: second.URLs()[0]}), stored)
	wantSame(t, second.synced(t), records)

	// Back to the first hub, beside a record without a route and a good one.
	mixed := append(second.records()[:1], acked(10, "/v1/logs", "good")...)
	out := edge.Deliver(t.Context(), sinks.Batch{Records: mixed})
	for i, reason := range []string{"form a loop", `no sink of the hub takes "/v1/logs"`} {
		if out[i].Verdict != sinks.Retry || !strings.Contains(out[i].Reason, reason) {
			t.Errorf("record %d: %+v", i, out[i])
		}
	}
	if out[2].Verdict != sinks.Delivered || !strings.Contains(first.said.String(), "form a loop") {
		t.Errorf("the good record: %+v; the hub said %s", out[2], &first.said)
	}
	wantSame(t, first.synced(t), append(records, mixed[2]))
}

func TestNothingIsConfirmedThatIsNotSynced(t *testing.T) {
	for reason, spoil := range map[string]func(*testHub){
		"log is full": func(h *testHub) { h.full.Store(true) },
		"cannot write": func(h *testHub) {
			h.faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Drop: true, Sticky: true})
		},
	} {
		h := startHub(t, Options{Anybody: true})
		edge := newEdge(t, weidasink.Options{URL: h.URLs()[0]})
		deliver(t, edge, acked(1, "a"))
		spoil(h)
		for range 2 { // the second is a resend
			o := edge.Deliver(t.Context(), sinks.Batch{Records: acked(2, "b")})[0]
			if o.Verdict != sinks.Retry || !o.Unsent || !strings.Contains(o.Reason, reason) {
				t.Errorf("%s: %+v", reason, o)
			}
		}
	}
}

func requester(t *testing.T, url string) *weida.Requester {
	rt := must(weida.NewRuntime(weida.Options{}))
	t.Cleanup(func() { rt.Shutdown() })
	r := rt.Requester(weida.ClientTLS{Identity: must(weida.GenerateIdentity())})
	must(0, r.Connect(t.Context(), url))
	return r
}

func TestASingleMessageKeepsItsIDAndIsStoredOnce(t *testing.T) {
	first, second := startHub(t, Options{Anybody: true}), startHub(t, Options{Anybody: true})
	edge, id := requester(t, first.URLs()[0]), record.ID{1, 2, 3}
	meta := weida.Meta{Extensions: []weida.Extension{{Key: uplink.IDExtension, Value: string(id[:])}}}
	for range 2 {
		confirm := must(edge.Request(t.Context(), meta, []byte("old")))
		if _, err := confirm.Collect(0); err != nil || confirm.Meta().Achieved.Value != weida.LevelStored {
			t.Fatal(confirm.Meta(), err)
		}
	}
	if _, err := edge.Request(t.Context(), meta, nil); !errors.Is(err, weida.ErrRejected) {
		t.Errorf("an empty message: %v", err)
	}
	deliver(t, newEdge(t, weidasink.Options{URL: second.URLs()[0]}), first.synced(t))
	for _, h := range []*testHub{first, second} {
		if got := h.synced(t); len(got) != 1 || got[0].ID != id || string(got[0].Payload) != "old" {
			t.Errorf("stored %v", got)
		}
	}
}

// wantBadBatchesRefused sends batches whose first record is intact.
func wantBadBatchesRefused(t *testing.T, url string) {
	head := &uplink.Head{Segment: "s"}
	h, body := new(uplink.Codec).Encode([]uplink.Record{
		{Head: head, Index: 1, Payload: []byte("good")}, {Head: head, Index: 2, Payload: make([]byte, 1<<20)},
	})
	edge := requester(t, url)
	for name, c := range map[string]struct {
		header uplink.Header
		body   []byte
		code   weida.ErrorCode
	}{
		"cut":            {h, body[:len(body)-1], weida.CodeRejected},
		"expands":        {uplink.Header{Records: 2, Bytes: 1000}, body, weida.CodeRejected},
		"says too much":  {uplink.Header{Records: 2, Bytes: 1<<31 - 1}, body, uplink.CodeTooLarge},
		"sends too much": {uplink.Header{Records: 2, Bytes: 1000}, make([]byte, 1<<20), uplink.CodeTooLarge},
	} {
		meta := weida.Meta{Extensions: []weida.Extension{{Key: uplink.BatchExtension, Value: c.header.String()}}}
		_, err := edge.Request(t.Context(), meta, c.body)
		if reply, ok := errors.AsType[*weida.ReplyError](err); !ok || reply.Code != c.code {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestABadBatchIsRefusedWhole(t *testing.T) {
	h := startHub(t, Options{Anybody: true})
	wantBadBatchesRefused(t, h.URLs()[0])
	if got := h.records(); len(got) > 0 || !h.memory.TryAcquire(workMemory) {
		t.Errorf("%d records are stored, or memory is still held", len(got))
	}
}

func TestPeersChangeWhileLinksAreOpen(t *testing.T) {
	ca, dir := sinktest.NewAuthority(t, "fleet"), filepath.Join(t.TempDir(), "key")
	cert, key := ca.Issue(t, "shop-9")
	caFile := filepath.Join(dir, "ca.pem")
	must(0, os.Mkdir(dir, 0o700))
	must(0, os.WriteFile(caFile, ca.PEM, 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "identity.pem"), append(cert, key...), 0o600))
	h := startHub(t, Options{})
	newLink := func() *weidasink.Sink { return newEdge(t, weidasink.Options{URL: h.URLs()[0], IdentityDir: dir}) }
	edge := newLink()
	own := edge.Identity()
	for i, step := range []struct {
		table Options
		name  string // empty: refused
	}{
		{Options{}, ""},
		{Options{Peers: []string{"<b>till</b> " + own}}, "<b>till</b>"},
		{Options{}, ""},
		{Options{CAFile: caFile}, "shop-9"},
		{Options{CAFile: caFile, Peers: []string{"shop-9 ca none"}}, ""},
		{Options{CAFile: caFile, Peers: []string{"shop-9 ca publish:/records"}}, "shop-9"},
		{Options{Peers: []string{"shop-9 ca publish:/records"}}, ""},
		{Options{Peers: []string{"till " + own + " consume publish:/other"}}, ""},
	} {
		must(0, h.Reload(step.table))
		if step.name == "" {
			launchtest.Until(t, "the open link is closed", func() bool { return len(h.runtime.Connections()) == 0 })
		}
		edge.Close() // or it would redial once it is admitted again
		edge = newLink()
		before := len(h.records())
		o := edge.Deliver(t.Context(), sinks.Batch{Records: acked(uint64(i+1), "x")})[0]
		name := ""
		for _, r := range h.records()[before:] {
			name = r.Origin.Peer
		}
		if name != step.name || (o.Verdict == sinks.Delivered) != (name != "") {
			t.Fatalf("step %d: stored as %q, %+v", i, name, o)
		}
	}
	if !strings.Contains(h.said.String(), `line="NAME `+own+`"`) {
		t.Errorf("the log lacks the line: %s", &h.said)
	}
}

func TestTheFleetShowsWhatEdgesReport(t *testing.T) {
	h := startHub(t, Options{})
	edge := newEdge(t, weidasink.Options{URL: h.URLs()[0]})
	must(0, h.Reload(Options{Peers: []string{"busy " + edge.Identity(), "silent sha256:" + strings.Repeat("0", 64)}}))
	edge.Abilities().Backlog(500)
	deliver(t, edge, acked(1, "a", "b"))
	busy, silent := h.Fleet()[0], h.Fleet()[1]
	if busy.Name != "busy" || !busy.Connected || busy.Records != 2 || busy.Rate <= 0 || *busy.Backlog != 500 {
		t.Errorf("%+v", busy)
	}
	if silent != (Edge{Name: "silent"}) {
		t.Errorf("%+v", silent)
	}
	launchtest.Until(t, "the end of the backlog, which no record carries", func() bool {
		edge.Abilities().Backlog(0)
		return *h.Fleet()[0].Backlog == 0
	})
}

func TestAGreedyEdgeLeavesOthersTheirShare(t *testing.T) {
	var s shares
	peer := func(n int) weida.PeerIdentity { return weida.PeerIdentity{UID: uint32(n)} }
	for s.begin(peer(0)) {
	}
	for n := 1; n <= 1000; n++ {
		if !s.begin(peer(n)) {
			t.Fatalf("edge %d is starved", n)
		}
	}
	s.end(peer(1))
	if s.byPeer[peer(0)] != sharedBatches || s.begin(peer(2)) || !s.begin(peer(1)) {
		t.Errorf("the edges have %d, %d and %d batches", s.byPeer[peer(0)], s.byPeer[peer(1)], s.byPeer[peer(2)])
	}
}

func TestAnEdgeKeepsItsOrderUntilTheHubSaysOtherwise(t *testing.T) {
	h := startHub(t, Options{Anybody: true})
	edge := newEdge(t, weidasink.Options{URL: h.URLs()[0]})
	if !edge.Abilities().NeedsOrder() {
		t.Error("the first batches may be delivered out of order")
	}
	for _, want := range []bool{false, true} {
		h.ordered.Store(want)
		deliver(t, edge, acked(1, "a"))
		if got := edge.Abilities().NeedsOrder(); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
