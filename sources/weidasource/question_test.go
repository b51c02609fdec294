package weidasource

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

// testBacklog is the records of a log, without the first few.
type testBacklog struct {
	log       *wab.Shard
	delivered atomic.Int64
	isInDoubt atomic.Bool
	visits    atomic.Int64
	readTime  time.Duration
}

func (b *testBacklog) EndLinger() {}

func (b *testBacklog) Visit(_ context.Context, visit func(*record.Record)) error {
	b.visits.Add(1)
	time.Sleep(b.readTime)
	if b.isInDoubt.Load() {
		return errors.New("a segment cannot be read")
	}
	reader := b.log.NewReader(wab.Position{})
	defer reader.Close()
	records, err := reader.Next(nil, 1<<20, 1<<30, wab.Position{})
	for _, r := range records[b.delivered.Load():] {
		visit(&r)
	}
	return err
}

func TestAHubAnswersForEachEdgeFromWhatItHasStored(t *testing.T) {
	hub := startHub(t, Options{Anybody: true})
	deliver(t, newEdge(t, weidasink.Options{URL: hub.URLs()[0]}), acked(1, "a", "b"))
	edge := hub.runtime.Connections()[0].Peer
	hop := uplink.Hop("", 7)
	others := acked(10, "c")
	others[0].Origin.Via = uplink.Hop("", 8)
	deliver(t, newEdge(t, weidasink.Options{URL: hub.URLs()[0]}), others)

	restarted := openHub(t, hub.disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})).start(t, Options{Anybody: true})
	var renamed weida.PeerIdentity
	for _, h := range []*testHub{hub, restarted} {
		want := func(isDelivered bool, peer weida.PeerIdentity, hop, when string) {
			t.Helper()
			if got := h.hasDelivered(t.Context(), peer, hop); got != isDelivered {
				t.Errorf("%s, the hub answers %t", when, got)
			}
		}
		h.backlog.delivered.Store(1)
		want(false, edge, hop, "with a record left")
		want(false, edge, "", "with a record left of an edge that names no hop")
		want(false, renamed, hop, "with a record left under another name")
		h.backlog.delivered.Store(2)
		want(true, edge, hop, "with only another edge's record left")
		h.shares.begin(edge)
		want(false, edge, hop, "while it stores a batch")
		h.shares.end(edge)
		h.backlog.isInDoubt.Store(true)
		want(false, edge, hop, "in doubt")
	}
}

func TestAHubAnswersAQuestionOnceTheRecordsAreDelivered(t *testing.T) {
	testtier.Extended(t)
	hub := startHub(t, Options{Anybody: true})
	deliver(t, newEdge(t, weidasink.Options{URL: hub.URLs()[0]}), acked(1, "a"))
	runtime := must(weida.NewRuntime(weida.Options{}))
	defer runtime.Shutdown()
	requester := runtime.Requester(weida.ClientTLS{Identity: must(weida.GenerateIdentity())})
	must(0, requester.Connect(t.Context(), hub.URLs()[0]))
	isConfirmed := func(question ...weida.Extension) bool {
		header, body := new(uplink.Codec).Encode(nil)
		batch := []weida.Extension{{Key: uplink.BatchExtension, Value: header.String()}}
		out, reply, err := requester.Open(t.Context(), weida.Meta{Extensions: append(batch, question...)})
		must(0, errors.Join(err, out.SendAll(body)))
		in := must(reply.Recv())
		defer in.Close()
		if share, _ := in.Meta().Extension(uplink.BatchExtension); !uplink.IsOfHub(share) {
			t.Error("the hub does not say that it answers questions")
		}
		_, isDelivered := in.Meta().Extension(uplink.QuestionExtension)
		return isDelivered
	}
	question := weida.Extension{Key: uplink.QuestionExtension, Value: uplink.Hop("", 7)}
	if isConfirmed() || hub.backlog.visits.Load() > 0 {
		t.Error("the hub has taken an ordinary empty batch for a question")
	}
	if isConfirmed(question) {
		t.Error("the hub has confirmed an undelivered record")
	}
	hub.backlog.delivered.Store(1)
	if !isConfirmed(question) {
		t.Error("the hub has not confirmed a delivered record")
	}
}

func TestQuestionsShareAReadThatBeganAfterThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backlog := &openHub(t, vfstest.NewDisk()).backlog
		backlog.readTime = time.Second
		s := newSurveyor(backlog)
		var questions sync.WaitGroup
		for range 100 {
			questions.Go(func() {
				asked := time.Now()
				if must(s.next(t.Context())).began.Before(asked) {
					t.Error("a question got an outdated survey")
				}
			})
			time.Sleep(time.Millisecond)
		}
		questions.Wait()
		if n := backlog.visits.Load(); n != 2 {
			t.Errorf("the backlog was read %d times, want 2", n)
		}
	})
}
