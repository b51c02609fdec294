package weidaraft

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/transport"
)

func TestGroupsShareOneConnection(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, _ *machine) {
		var calls sync.WaitGroup
		for i := range uint64(100) {
			for from, to := range map[*machine]*machine{a: b, b: a} { // both dial at the same instant
				g := from.beating(fmt.Sprint(i), i)
				calls.Go(func() {
					if term, err := from.beat(g, to); err != nil || term != i {
						t.Errorf("group %d: got the answer of group %d, %v", i, term, err)
					}
				})
			}
		}
		calls.Wait()
		time.Sleep(time.Minute)
		if connections(a.Node) != 1 || connections(b.Node) != 1 {
			t.Errorf("the nodes have %d and %d connections", connections(a.Node), connections(b.Node))
		}

		must(t, b.groups["0"].Close())
		_, err := a.beat(a.groups["0"], b)
		wantError(t, err, `no group "0"`)
		a.mustBeat(a.groups["1"], b)
		b.beating("0", 0)
		a.mustBeat(a.groups["0"], b)
	})
}

func TestACrashedNodeIsReachedAgain(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, _ *machine) {
		a.beating("g", 1)
		b.beating("g", 1)
		// This covers each order of the keys, of the last dial and of the next.
		for _, step := range [][3]*machine{{a, a, b}, {a, a, b}, {b, b, a}, {b, b, a}, {a, a, b}, {b, a, b}, {a, b, a}} {
			crashed, first, second := step[0], step[1], step[2]
			crashed.crash()
			crashed.boot()
			crashed.beating("g", 1)
			first.mustBeat(first.groups["g"], second)
			second.mustBeat(second.groups["g"], first)
		}
	})
}

func TestOnlyMembersAreServed(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, c *machine) {
		ga, gb := a.beating("g", 1), b.beating("g", 1)
		c.beating("g", 1)
		for range 2 { // first as a stranger, then with an open connection
			b.SetMembers(c.key)
			_, err := a.beat(ga, b)
			wantError(t, err, "lists the other as a member")
			_, err = b.beat(gb, a)
			wantError(t, err, "is not a member")
			b.SetMembers(a.key)
			a.mustBeat(ga, b)
		}

		_, err := a.beat(ga, &machine{Server: Server(c.key, b.addr.String())})
		wantError(t, err, "untrusted peer")
		_, err = a.beat(ga, &machine{Server: raft.Server{ID: c.ID, Address: b.Address}})
		wantError(t, err, "not the fingerprint in its address")
		_, err = a.beat(ga, &machine{Server: raft.Server{ID: b.ID, Address: raft.ServerAddress(b.addr.String())}})
		wantError(t, err, "use weidaraft.Server")

		gb.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: c.header()}, nil) })
		_, err = a.beat(ga, b)
		wantError(t, err, "claims the server ID")

		rt, err := weida.NewRuntime(weida.Options{DialFrom: a.network.Listen()})
		must(t, err)
		defer rt.Shutdown()
		err = rt.Requester(weida.ClientTLS{Identity: a.identity}).Connect(t.Context(), "weida://"+string(b.Address)+"/g")
		wantError(t, err, "application protocol")
	})
}

// Nothing consumes the group's RPCs, so a request that passed the checks would get no answer.
func TestInvalidRequestsNeverReachRaft(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, c *machine) {
		g := a.open("g")
		b.beating("g", 1)
		a.mustBeat(g, b)
		link := a.peers[b.key].dialled
		frame := func(k kind, request any) []byte {
			f, err := encodeFrame(k, "g", request, lowestMaxRPCBytes)
			must(t, err)
			return f
		}
		appending := func(entries ...*raft.Log) []byte {
			return frame(kindAppendEntries, &raft.AppendEntriesRequest{RPCHeader: a.header(), Entries: entries})
		}
		voting := func(id raft.ServerID, address raft.ServerAddress) []byte {
			header := raft.RPCHeader{ID: []byte(id), Addr: []byte(address)}
			return frame(kindRequestVote, &raft.RequestVoteRequest{RPCHeader: header})
		}
		installing := func(r raft.InstallSnapshotRequest) []byte {
			r.RPCHeader = a.header()
			return frame(kindInstallSnapshot, &r)
		}
		for _, test := range []struct {
			request []byte
			want    string
		}{
			{[]byte{1, 1, 0xff, 0xff, 0xff, 0xff}, "4294967295 bytes, and the limit is 65536"},
			{[]byte{9, 0, 0, 0, 0, 1}, "unknown kind 9"},
			{[]byte{1, 1, 0, 0, 0, 1, 'g', 0xff}, "not a valid"},
			{[]byte{1, 1}, "no progress"},
			{append(appending(), 0), "data follows"},
			{appending(&raft.Log{Index: 2}), "entry 2 follows entry 0"},
			{appending(&raft.Log{Index: 1, Type: 99}), "unknown type 99"},
			{appending(&raft.Log{Index: 1, Type: raft.LogConfiguration, Data: []byte("x")}), "configuration"},
			{appending(slices.Repeat([]*raft.Log{{}}, maxEntries+1)...), "not a valid"},
			{installing(raft.InstallSnapshotRequest{Size: -1}), "not a valid"},
			{installing(raft.InstallSnapshotRequest{SnapshotVersion: 1}), "configuration"},
			{installing(raft.InstallSnapshotRequest{Leader: []byte(c.Address)}), "besides its own"},
			{voting(c.ID, a.Address), "claims the server ID"},
			{voting("", a.Address), "claims the server ID"},
			{voting(a.ID, c.Address), "has another key"},
			{voting(a.ID, ""), "not FINGERPRINT@host:port"},
		} {
			w, r, err := link.OpenBi(t.Context())
			must(t, err)
			_, err = w.Write(test.request) // without an end, which the refusal must not wait for
			must(t, err)
			wantError(t, new(caller).readResponse(r), test.want)
		}
		a.mustBeat(g, b)
		must(t, link.Err())
	})
}

func TestAnOversizedBatchIsSplit(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, _ *machine) {
		parts := make(chan string, 10)
		consume(b.open("g"), func(rpc raft.RPC) (any, error) {
			r := rpc.Command.(*raft.AppendEntriesRequest)
			parts <- fmt.Sprint(r.PrevLogEntry, r.PrevLogTerm, len(r.Entries), r.LeaderCommitIndex)
			return &raft.AppendEntriesResponse{Success: r.Term == 7}, nil
		})
		request := &raft.AppendEntriesRequest{RPCHeader: a.header(), LeaderCommitIndex: 3}
		for i, size := range []int{30 << 10, 30 << 10, lowestMaxRPCBytes - 1<<10, 10 << 10} {
			request.Entries = append(request.Entries, &raft.Log{Index: uint64(i + 1), Term: 7, Data: make([]byte, size)})
		}
		g := a.open("g")
		var response raft.AppendEntriesResponse
		for term, want := range map[uint64][]string{7: {"0 0 2 2", "2 7 1 3", "3 7 1 3"}, 6: {"0 0 2 2"}} {
			request.Term = term
			must(t, g.AppendEntries(b.ID, b.Address, request, &response))
			var got []string
			for len(parts) > 0 {
				got = append(got, <-parts)
			}
			if !slices.Equal(got, want) || response.Success != (term == 7) {
				t.Errorf("got %q and %+v, want %q", got, response, want)
			}
		}
		request.Entries[0].Data = make([]byte, lowestMaxRPCBytes)
		wantError(t, g.AppendEntries(b.ID, b.Address, request, &response), "MaxRPCBytes")
	})
}

func TestAStuckGroupUsesBoundedMemoryAndTimesOut(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, _ *machine) {
		g, stuck := a.open("g"), b.beating("g", 1)
		entries := []*raft.Log{{Index: 1, Data: make([]byte, lowestMaxRPCBytes-1<<10)}}
		results := make(chan error, bufferedRPCs+1)
		send := func() {
			request := &raft.AppendEntriesRequest{RPCHeader: a.header(), Entries: entries}
			results <- g.AppendEntries(b.ID, b.Address, request, new(raft.AppendEntriesResponse))
		}
		for range cap(results) {
			go send()
		}
		wantError(t, <-results, errBusy.Error())
		a.mustBeat(g, b)
		for range bufferedRPCs {
			wantError(t, <-results, "no progress")
		}

		time.Sleep(time.Second)
		go send()
		rpc := <-stuck.Consumer() // the abandoned RPCs are gone, and their memory is free
		rpc.Respond(nil, errors.New("disk full"))
		wantError(t, <-results, "disk full")

		go send()
		<-stuck.Consumer()
		must(t, g.Close())
		wantError(t, <-results, raft.ErrTransportShutdown.Error())
	})
}

// endless counts the bytes that are read from it, and waits before each read.
type endless struct {
	read  atomic.Int64
	pause time.Duration
}

func (e *endless) Read(p []byte) (int, error) {
	time.Sleep(e.pause)
	e.read.Add(int64(len(p)))
	return len(p), nil
}

func (m *machine) install(g *group, to *machine, size int64, data io.Reader) error {
	request := &raft.InstallSnapshotRequest{RPCHeader: m.header(), Size: size}
	return g.InstallSnapshot(to.ID, to.Address, request, new(raft.InstallSnapshotResponse), data)
}

func TestStalledSnapshotsUseConstantMemoryAndLetHeartbeatsPass(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, _ *machine) {
		g := a.open("g")
		b.beating("g", 1)
		var data endless
		var sending sync.WaitGroup
		snapshots := testtier.Size(2, 2*connectionWindow/streamWindow)
		for range snapshots {
			sending.Go(func() { wantError(t, a.install(g, b, 1<<40, &data), "shutdown") })
		}
		time.Sleep(defaultTimeout / 2)
		a.mustBeat(g, b)
		running := int64(min(snapshots, maxSnapshots))
		if each := data.read.Load() / running; each < streamWindow/2 || each > streamWindow+2*progressBytes {
			t.Errorf("%d bytes of each snapshot are buffered", each)
		}
		must(t, g.Close())
		sending.Wait()
	})
}

func TestASnapshotArrivesWholeOrFails(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, _ *machine) {
		g := a.open("g")
		results := make(chan error, 1)
		consume(b.open("g"), func(rpc raft.RPC) (any, error) {
			size, err := io.Copy(io.Discard, rpc.Reader)
			if size >= restoreBytes {
				time.Sleep(defaultTimeout * 3 / 2)
			}
			results <- err
			return new(raft.InstallSnapshotResponse), err
		})
		for _, size := range []int64{0, restoreBytes} { // the transfer and the restore each outlast the timeout
			must(t, a.install(g, b, size, &endless{pause: time.Second}))
			must(t, <-results)
		}
		wantError(t, a.install(g, b, 10, io.LimitReader(&endless{pause: time.Second}, 4)), "after 4 of 10 bytes")
		// The handler abandons a canceled stream, and may do so before the reader has seen the cancellation.
		if err := <-results; !errors.Is(err, transport.ErrAbandoned) {
			wantError(t, err, "CANCELED")
		}
		wantError(t, a.install(g, b, 10, &endless{pause: time.Minute}), "no progress")
		wantError(t, <-results, "")
	})
	for size, want := range map[int64]string{3: "longer", 5: "shorter"} {
		_, err := io.ReadAll(&snapshotReader{stream: bytes.NewReader(make([]byte, 4)), left: size})
		wantError(t, err, want)
	}
}

func TestInvalidOptionsAreExplained(t *testing.T) {
	simulate(t, func(t *testing.T, a, _, _ *machine) {
		for want, o := range map[string]Options{
			"Identity is not set": {},
			`dial "0.0.0.0:1"`:    {Identity: a.identity, Advertise: "0.0.0.0:1"},
			`dial "no-port"`:      {Identity: a.identity, Advertise: "no-port"},
			"Timeout is -1s":      {Identity: a.identity, Timeout: -time.Second},
			"MaxRPCBytes is 1;":   {Identity: a.identity, MaxRPCBytes: 1},
		} {
			_, err := NewNode(a.network.Listen(), o)
			wantError(t, err, want)
		}
		for i := range maxGroups {
			a.open(fmt.Sprint(i))
		}
		for name, want := range map[string]string{
			"": "0 bytes", strings.Repeat("x", 256): "256 bytes", "0": "already open", "more": "1024 groups",
		} {
			_, err := a.Transport(name)
			wantError(t, err, want)
		}
	})
}
