package weidasink

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// changingBroker is a real broker with one queue, which can be restarted at its address with another.
type changingBroker struct {
	t       *testing.T
	id      *weida.Identity
	address string
	denies  atomic.Bool
	dir     string
	stop    func()
}

// restart replaces the queue with an empty one at queuePath.
func (b *changingBroker) restart(queuePath string) {
	b.stop()
	b.dir = b.t.TempDir()
	queue := queues.QueueOptions{Path: queuePath, Publish: func(weida.PeerIdentity) bool { return !b.denies.Load() }}
	_, b.address, b.stop = serveQueue(b.t, b.dir, b.address, b.id, queue)
	b.stop = sync.OnceFunc(b.stop)
	b.t.Cleanup(b.stop)
}

// stored stops the broker and reads its queue from the disk.
func (b *changingBroker) stored(string) (all []sinktest.Stored) {
	b.stop()
	store, err := wabstore.Open(b.dir, wabstore.Options{})
	if err != nil {
		b.t.Fatal(err)
	}
	defer store.Close()
	state, err := store.Load()
	if err != nil {
		b.t.Fatal(err)
	}
	for _, m := range state.Messages {
		all = append(all, sinktest.Stored{ID: record.ID(m.Message.ID).String(), Payload: string(m.Message.Body)})
	}
	return all
}

func TestRecovery(t *testing.T) {
	testtier.Extended(t)
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	open := func(t *testing.T) (*changingBroker, recoverytest.Fixture) {
		b := &changingBroker{t: t, id: id, address: testaddr.Reserve(t), stop: func() {}}
		b.restart(path)
		s := sinktest.Open(t, New, Options{URL: queueURL(id, b.address)})
		return b, recoverytest.Fixture{Sink: s, Target: path, Stored: b.stored}
	}
	t.Run("permission withdrawn", func(t *testing.T) {
		recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
			b, f := open(t)
			f.Break = func() { b.denies.Store(true) }
			f.Restore = func() { b.denies.Store(false) }
			return f
		})
	})
	t.Run("queue created again", func(t *testing.T) {
		recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
			b, f := open(t)
			f.Drops = true
			f.Break = func() { b.restart("/another") }
			f.Restore = func() { b.restart(path) }
			return f
		})
	})
}
