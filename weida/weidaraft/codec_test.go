package weidaraft

import (
	"encoding/hex"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/weida"
)

// fill sets every field by reflection, so that a field that Raft adds fails the test until it is encoded.
func fill(v reflect.Value, number func() uint64) {
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(-1, 999_999_999).UTC()))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), number)
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), number)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fill(v.Index(0), number)
		fill(v.Index(1), number)
	case v.CanUint():
		v.SetUint(number() | 1)
	case v.CanInt():
		v.SetInt(int64(number()>>33 | 1))
	default:
		v.SetBool(true)
	}
}

func allMessages() []any {
	return []any{
		new(raft.AppendEntriesRequest), new(raft.AppendEntriesResponse),
		new(raft.RequestVoteRequest), new(raft.RequestVoteResponse),
		new(raft.RequestPreVoteRequest), new(raft.RequestPreVoteResponse),
		new(raft.InstallSnapshotRequest), new(raft.InstallSnapshotResponse),
		new(raft.TimeoutNowRequest), new(raft.TimeoutNowResponse),
	}
}

func encoded(t testing.TB, message any) []byte {
	var e encoder
	must(t, visit(&e, message))
	return e.out
}

func TestEveryFieldIsCarried(t *testing.T) {
	for i, full := range allMessages() {
		fill(reflect.ValueOf(full).Elem(), rand.New(rand.NewPCG(1, 2)).Uint64)
		got := allMessages()[i]
		for _, want := range []any{full, allMessages()[i]} { // the empty message must overwrite the full one
			must(t, decode(encoded(t, want), got))
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		body := encoded(t, full)
		for size := range body {
			wantError(t, decode(body[:size], got), "malformed")
		}
		wantError(t, decode(append(body, 0), got), "malformed")
	}
}

func TestTheWireFormatIsStable(t *testing.T) {
	frame, err := encodeFrame(kindAppendEntries, "kv", &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: 3, ID: []byte("i"), Addr: []byte("a")},
		Term:      300, PrevLogEntry: 4, PrevLogTerm: 5, LeaderCommitIndex: 2,
		Entries: []*raft.Log{{Index: 5, Term: 6, Type: raft.LogNoop, Data: []byte("d"), AppendedAt: time.Unix(7, 8)}},
	}, lowestMaxRPCBytes)
	must(t, err)
	const want = "0102000000146b76" + "0301690161" + "ac020004050201" + "0506010164000708"
	if got := hex.EncodeToString(frame); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestTheOverheadsCoverTheLongestFields(t *testing.T) {
	var request raft.AppendEntriesRequest
	fill(reflect.ValueOf(&request).Elem(), func() uint64 { return math.MaxUint64 })
	server := Server(weida.Fingerprint{}, strings.Repeat("h", 253)+":65535")
	request.ID = []byte(server.ID)
	request.Addr = []byte(server.Address)
	size := len(encoded(t, &request)) + len(server.Address) // the address is sent twice
	if limit := requestOverhead + 2*entryBytes(request.Entries[0]); size > limit {
		t.Errorf("the request has %d bytes, and the estimate is %d", size, limit)
	}
}

func FuzzDecode(f *testing.F) {
	for _, message := range allMessages() {
		fill(reflect.ValueOf(message).Elem(), rand.New(rand.NewPCG(1, 2)).Uint64)
		f.Add(encoded(f, message))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		_ = checkConfiguration(body) // it must not panic
		for i, message := range allMessages() {
			if decode(body, message) != nil {
				continue
			}
			again := allMessages()[i]
			must(t, decode(encoded(t, message), again))
			if !reflect.DeepEqual(again, message) {
				t.Errorf("got %+v, want %+v", again, message)
			}
		}
	})
}
