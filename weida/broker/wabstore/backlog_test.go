package wabstore_test

import (
	"bytes"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// withBroker runs f on a broker that holds n messages of 1,000 bytes. The first has topic b, the others a.
func withBroker(t *testing.T, n int, f func(h *history)) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, 0)
		h.limit, h.config.CacheBytes, h.config.Window = 64<<20, 4096, 100
		h.start()
		defer func() { h.stop() }()
		for i := range n {
			h.must(h.sendNew([]string{"b", "a"}[min(i, 1)]))
		}
		f(h)
	})
}

func (h *history) sendNew(topic string) error {
	h.sent = append(h.sent, &fate{topic: topic, size: 1000})
	return h.send(len(h.sent) - 1)
}

// damage flips a bit in the last place of the first disk that has text.
func (h *history) damage(text []byte) {
	h.isDamaged = true
	for _, name := range slices.Backward(h.disks[0].Names()) {
		content, _ := h.disks[0].Bytes(name)
		if at := bytes.LastIndex(content, text); at >= 0 && strings.Contains(name, "seg_") {
			h.must(h.disks[0].FlipBit(name, int64(at+len(text)-1), 0))
			return
		}
	}
	h.Fatalf("no file has % x", text)
}

// readsAtStart returns how many bytes the first store reads to resume.
func (h *history) readsAtStart() (n int) {
	in := vfstest.NewInjector(h.disks[0].Clone())
	o := options(in)
	o.Log.MaxBytes = h.limit
	s, err := wabstore.Open("", o)
	h.must(err)
	in.Record(vfstest.ReadAt)
	_, err = s.Resume()
	h.must(err)
	for _, op := range in.Log() {
		n += int(op.Len)
	}
	h.must(s.Close())
	return n
}

func TestStartReadsLittleAndRebuildsADamagedCheckpoint(t *testing.T) {
	withBroker(t, 2000, func(h *history) {
		h.consume(0, "a", 50, 4)
		if n := h.readsAtStart(); n > 1<<20 {
			h.Errorf("a start after a kill read %d bytes", n)
		}
		before := h.peek(0)
		h.restart(func(d *vfstest.Disk) *vfstest.Disk {
			if d == h.disks[0] {
				h.damage(before[len(before)-1].Message.Known[:]) // the ids of live messages are in the checkpoint
				if n := h.readsAtStart(); n < 2_000_000 {
					h.Errorf("a start with a damaged checkpoint read only %d bytes", n)
				}
			}
			return d
		})
		h.must(h.send(1999))
		h.check()
		if after := h.peek(0); !slices.EqualFunc(before, after, func(a, b broker.Peeked) bool {
			return a.Seq == b.Seq && a.Attempts == b.Attempts
		}) {
			h.Errorf("%d messages became %d, or their attempts changed", len(before), len(after))
		}
	})
}

// Damage costs the messages that it hits, whether or not the queue has an entry for them.
func TestDamagedMessagesAreSkipped(t *testing.T) {
	withBroker(t, 300, func(h *history) {
		s := h.subscribe(0, "", 20)
		for range 20 {
			h.receive(s, 0)
		}
		h.leave(s)
		for _, id := range []int{10, 15, 100} {
			h.damage(body(id, 1000))
			h.sent[id].confirmed = false
		}
		s = h.subscribe(0, "", 297)
		for in, id := h.receive(s, 0); in != nil; in, id = h.receive(s, 0) {
			h.process(in, id)
		}
		h.leave(s)
		h.wantHeld(nil, "what was processed")
		if st, _ := h.b.Stats("/q"); st.Messages != 0 || st.Bytes != 0 {
			h.Errorf("the empty queue counts %+v", st)
		}
		h.wantLost(3, 3)
	})
}

func (h *history) wantLost(total, unacknowledged uint64) {
	h.Helper()
	if st, _ := h.b.Stats("/q"); st.Lost != total || st.UnacknowledgedLost != unacknowledged {
		h.Errorf("%d messages are lost and %d of them unacknowledged, want %d and %d", st.Lost, st.UnacknowledgedLost,
			total, unacknowledged)
	}
}

// After a clean stop the checkpoint knows the damaged messages. After a kill, only their seqs show that they existed.
func TestALossIsCountedOnceAndLastsUntilItIsAcknowledged(t *testing.T) {
	stops := map[string]func(*history){
		"a clean stop": func(h *history) { h.restart(func(d *vfstest.Disk) *vfstest.Disk { return d }) },
		"a kill":       func(h *history) { h.crashAs(false) },
	}
	for name, restart := range stops {
		t.Run(name, func(t *testing.T) {
			withBroker(t, 100, func(h *history) {
				for _, id := range []int{1, 10, 11, 50} {
					h.damage(body(id, 1000))
					h.sent[id].confirmed = false
				}
				for range 3 {
					restart(h)
					if left := len(h.peek(0)); left != 96 {
						h.Fatalf("%d messages are left", left)
					}
					h.wantLost(4, 4)
				}
				if n, err := h.b.AcknowledgeLoss("/q"); n != 4 || err != nil {
					h.Errorf("acknowledged %d messages: %v", n, err)
				}
				h.wantLost(4, 0)
				restart(h)
				h.peek(0)
				h.wantLost(4, 0)
			})
		})
	}
}

// A resend is not confirmed against a copy that only seems to be on disk.
func TestResendAfterAFailedSyncSurvivesAPowerCut(t *testing.T) {
	withBroker(t, 3, func(h *history) {
		h.falseCopy()
		if h.check(); !h.sent[3].confirmed {
			h.Error("the resend was refused")
		}
	})
}

// A queue that has filled its disk empties and fills again, although its oldest message stays.
func TestFullDiskRecovers(t *testing.T) {
	withBroker(t, 1, func(h *history) {
		h.disks[0].SetFree(3 << 20)
		h.exact = false // settlements may be refused
		fill := func() (n int) {
			for range 5 {
				for h.sendNew("a") == nil {
					n++
				}
				time.Sleep(time.Second) // fake time, in which the log removes segments
			}
			return n
		}
		first := fill()
		for round := range 2 {
			h.crashAs(round == 0)
			s := h.subscribe(0, "a", 1<<20)
			for in, id := h.receive(s, 0); in != nil; in, id = h.receive(s, 0) {
				h.process(in, id)
			}
			h.leave(s)
			if again := fill(); first < 1000 || again < first*3/4 {
				h.Fatalf("the disk took %d messages, and in round %d %d", first, round, again)
			}
			h.check()
		}
	})
}

// A dead letter that is stored at both ends when the broker crashes is not stored a second time.
func TestDeadLetterIsKnownWhileOnDisk(t *testing.T) {
	withBroker(t, 1, func(h *history) {
		before := h.disks[0].Clone()
		for range 2 {
			s := h.subscribe(0, "", maxAttempts)
			for in, _ := h.receive(s, 0); in != nil; in, _ = h.receive(s, 0) {
				in.Reporter().Finish()
			}
			h.leave(s)
			if live, dead := len(h.peek(0)), len(h.peek(1)); live != 0 || dead != 1 {
				h.Fatalf("%d messages and %d dead letters, want 0 and 1", live, dead)
			}
			h.stop()
			h.disks[0] = before.Clone()
			h.start()
		}
	})
}

// Neither a backlog nor a consumer that does not settle keeps bodies in memory.
func TestBodiesStayOnDisk(t *testing.T) {
	withBroker(t, 0, func(h *history) {
		heap := func() int64 {
			synctest.Wait()
			runtime.GC()
			runtime.GC() // the first leaves the pools' unused buffers, whose number depends on the scheduling
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return int64(m.HeapAlloc)
		}
		for id := range 60 {
			h.sent = append(h.sent, &fate{topic: "a", size: 512 << 10})
			h.must(h.send(id))
		}
		// The disk is in memory too, so compare with a broker that has read nothing.
		running := heap()
		h.restart(func(d *vfstest.Disk) *vfstest.Disk { return d })
		idle := heap()
		s := h.subscribe(0, "", 60)
		for range 60 {
			h.receive(s, 0)
		}
		if unsettled := heap(); max(running, unsettled)-idle > 10<<20 {
			h.Errorf("30 MiB of messages took %d bytes while waiting, and %d while unsettled", running-idle,
				unsettled-idle)
		}
		h.leave(s)
	})
}
