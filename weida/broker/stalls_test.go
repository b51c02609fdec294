package broker_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// problems returns what the stats of /q complain of.
func (w *fixture) problems() string {
	st, _ := w.b.Stats("/q")
	if st.StoreError != nil {
		return "store: " + st.StoreError.Error() + st.DeliveryStall
	}
	return st.DeliveryStall
}

// staysWell lets d pass, and fails if /q has a problem at any time.
func (w *fixture) staysWell(d time.Duration) {
	w.t.Helper()
	for range d / time.Second {
		time.Sleep(time.Second)
		if got := w.problems(); got != "" {
			w.t.Fatalf("a false alarm: %s", got)
		}
	}
}

// sendLater sends a message to /q, and returns a function that waits for its confirm.
func (w *fixture) sendLater() (wait func()) {
	var sending sync.WaitGroup
	p := w.producer("/q")
	sending.Go(func() {
		if _, err := request(w.t, p, weida.Meta{}, "x"); err != nil {
			w.t.Error(err)
		}
	})
	return sending.Wait
}

// hangingDisk is a PagedStore that keeps no message, and whose reads wait for the gate.
type hangingDisk struct {
	store
	broker.Backlog
	readGate chan struct{}
}

func (d *hangingDisk) Resume() (broker.Backlog, error) { return d, nil }
func (*hangingDisk) Summary() broker.Summary           { return broker.Summary{Next: 1} }
func (*hangingDisk) IDs() iter.Seq2[broker.Seq, broker.ID] {
	return func(func(broker.Seq, broker.ID) bool) {}
}

func (d *hangingDisk) Read(broker.Seq) ([]broker.Stored, error) {
	<-d.readGate
	return nil, nil
}

// stageLog keeps the stages that the log output names as stalled.
type stageLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *stageLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *stageLog) names(kind stages.Kind) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), fmt.Sprintf(`msg="a stage is stalled" queue=/q stage=%v `, kind))
}

// A stallCase starts a broker with the queue /q, and stops one of its stages.
type stallCase struct {
	kind stages.Kind
	says string
	stop func(start func(broker.QueueOptions) *fixture) (resume func())
}

// hangHandler has a consumer take a message, and not settle it.
func (w *fixture) hangHandler() (resume func()) {
	w.confirmed(w.producer("/q"), "a")
	_, in := next(w.t, w.consumer(weida.Options{}, "/q", "", 1))
	return func() { settle(in) }
}

func stallCases() map[string]stallCase {
	type starter = func(broker.QueueOptions) *fixture
	return map[string]stallCase{
		"writes": {stages.Store, "store: the disk hangs: no write", func(start starter) func() {
			disk := &store{gate: make(chan struct{})}
			confirmed := start(broker.QueueOptions{Store: disk}).sendLater()
			return func() {
				close(disk.gate)
				confirmed()
			}
		}},
		"reads": {stages.StoreRead, "store: the disk hangs: no read", func(start starter) func() {
			disk := &hangingDisk{readGate: make(chan struct{})}
			go start(broker.QueueOptions{Store: disk}).b.Peek("/q", 0, 1)
			return func() { close(disk.readGate) }
		}},
		"a hung handler": {stages.Consumer, "a consumer has stopped", func(start starter) func() {
			return start(broker.QueueOptions{}).hangHandler()
		}},
		"a hung handler beside a busy one": {stages.Consumer, "a consumer has stopped", func(start starter) func() {
			w := start(broker.QueueOptions{})
			resume := w.hangHandler()
			busy, p := w.consumer(weida.Options{}, "/q", "", 100), w.producer("/q")
			var working sync.WaitGroup
			working.Go(func() {
				for range 12 {
					w.confirmed(p, "b")
					w.want(busy, "b/1")
					time.Sleep(5 * time.Second)
				}
			})
			return func() {
				working.Wait()
				resume()
			}
		}},
		"no credit": {stages.Consumer, "the consumers have stopped", func(start starter) func() {
			w := start(broker.QueueOptions{})
			w.confirmed(w.producer("/q"), "a")
			s := w.consumer(weida.Options{}, "/q", "", 0)
			return func() {
				must(w.t, s.Grant("", 1))
				w.want(s, "a/1")
			}
		}},
		"a consumer's machine is gone": {stages.Consumer, "the consumers have stopped", func(start starter) func() {
			w := start(broker.QueueOptions{})
			w.confirmed(w.producer("/q"), "a")
			socket := &mutedSocket{PacketConn: w.net.Listen()}
			rt, err := weida.NewRuntime(weida.Options{DialFrom: socket})
			must(w.t, err)
			s := rt.Subscriber(weida.ClientTLS{})
			must(w.t, errors.Join(s.Subscribe(""), s.Connect(deadline(w.t), w.url+"/q"), s.Grant("", 1)))
			next(w.t, s)
			socket.muted.Store(true)
			return func() {
				must(w.t, errors.Join(rt.Shutdown(), socket.Close()))
				_, in := next(w.t, w.consumer(weida.Options{}, "/q", "", 1))
				settle(in)
			}
		}},
		"a consumer that fails and leaves after each restart": {stages.Consumer, "the consumers have stopped", func(start starter) func() {
			w := start(broker.QueueOptions{Config: broker.Config{RetryDelay: time.Second}})
			w.confirmed(w.producer("/q"), "a")
			var restarting sync.WaitGroup
			restarting.Go(func() {
				for range 4 {
					rt := w.runtime(weida.Options{})
					s := rt.Subscriber(weida.ClientTLS{})
					must(w.t, errors.Join(s.Subscribe(""), s.Connect(deadline(w.t), w.url+"/q"), s.Grant("", 1)))
					_, in := next(w.t, s)
					time.Sleep(5 * time.Second)
					in.Reporter().Finish()
					time.Sleep(time.Second / 2)
					must(w.t, rt.Shutdown())
					time.Sleep(10 * time.Second)
				}
			})
			return func() {
				restarting.Wait()
				_, in := next(w.t, w.consumer(weida.Options{}, "/q", "", 1))
				settle(in)
			}
		}},
		"dead letters": {stages.DeadLetterMove, "the dead-letter queue has taken no", func(start starter) func() {
			room := make(chan struct{})
			w := start(broker.QueueOptions{
				Config: broker.Config{MaxAttempts: 1}, DeadLetter: "/dead",
				TakeDeadLetter: func(context.Context, *broker.Message) error {
					<-room
					return nil
				},
			})
			w.confirmed(w.producer("/q"), "a")
			_, in := next(w.t, w.consumer(weida.Options{}, "/q", "", 1))
			in.Reporter().Finish()
			return func() { close(room) }
		}},
	}
}

// mutedSocket loses all that it sends once it is muted.
type mutedSocket struct {
	net.PacketConn
	muted atomic.Bool
}

func (s *mutedSocket) WriteTo(packet []byte, to net.Addr) (int, error) {
	if s.muted.Load() {
		return len(packet), nil
	}
	return s.PacketConn.WriteTo(packet, to)
}

func TestEachStageIsNamedWhileItStandsStill(t *testing.T) {
	covered := map[stages.Kind]bool{stages.Connector: true} // by TestTheStateFollowsProgress of package connectors
	for name, c := range stallCases() {
		covered[c.kind] = true
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w *fixture
				log := new(stageLog)
				resume := c.stop(func(o broker.QueueOptions) *fixture {
					o.Path = "/q"
					w = newFixture(t, broker.Options{
						Queues: []broker.QueueOptions{o}, Log: slog.New(slog.NewTextHandler(log, nil)),
					})
					return w
				})
				time.Sleep(time.Minute)
				if got := w.problems(); !strings.HasPrefix(got, c.says) || !log.names(c.kind) {
					t.Errorf("after a minute, got %q, want %q and a line in the log", got, c.says)
				}
				resume()
				time.Sleep(2 * beat.Interval)
				w.staysWell(time.Minute)
			})
		})
	}
	covered[stages.Dispatch] = t.Run("dispatch", testAStalledDispatchIsNamed)
	for kind := stages.Store; kind < stages.AllKinds; kind++ {
		if !covered[kind] {
			t.Errorf("no case stops the stage %v", kind)
		}
	}
}

// This case uses the real clock, because synctest does not let time pass while a goroutine waits for a mutex.
func testAStalledDispatchIsNamed(t *testing.T) {
	w := newFixture(t, oneQueue("/q", broker.Config{}))
	resume := w.b.StopDispatch("/q")
	confirmed := w.sendLater()
	w.until("/q", func(st broker.QueueStats) bool {
		w.b.LookAtStages("/q")
		return st.StoreError != nil
	})
	if got := w.problems(); !strings.Contains(got, "SIGQUIT") {
		t.Error(got)
	}
	resume()
	confirmed()
	w.until("/q", func(st broker.QueueStats) bool {
		w.b.LookAtStages("/q")
		return st.StoreError == nil
	})
}

func TestTheOldestAgeIncludesMessagesThatAreBeingStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &hangingDisk{store: store{gate: make(chan struct{})}}
		w := newFixture(t, broker.Options{Queues: []broker.QueueOptions{{Path: "/q", Store: disk}}})
		time.Sleep(time.Minute)
		confirmed := w.sendLater()
		synctest.Wait()
		time.Sleep(15 * time.Second)
		if st, _ := w.b.Stats("/q"); st.OldestAge != 15*time.Second {
			t.Errorf("the age is %v", st.OldestAge)
		}
		close(disk.gate)
		confirmed()
	})
}

func TestAnOccasionalLongJobIsRemembered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, oneQueue("/q", broker.Config{}))
		p, s := w.producer("/q"), w.consumer(weida.Options{}, "/q", "", 100)
		work := func(wait func(time.Duration), d time.Duration) {
			w.confirmed(p, "a")
			_, in := next(t, s)
			wait(d)
			settle(in)
		}
		work(time.Sleep, 100*time.Second)
		time.Sleep(2 * beat.Interval)
		for range 11 {
			work(w.staysWell, 3*time.Second)
		}
		work(w.staysWell, 100*time.Second)
	})
}

func TestAConsumerThatReportsItsOwnStallsIsLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := func(weida.PeerIdentity) bool { return true }
		w := newFixture(t, broker.Options{Queues: []broker.QueueOptions{{Path: "/q", ReportsOwnStalls: all}}})
		w.hangHandler()
		w.confirmed(w.producer("/q"), "b")
		w.staysWell(3 * time.Minute)
	})
}

func TestAHealthyQueueRaisesNoAlarm(t *testing.T) {
	handle := func(w *fixture, s *weida.Subscriber, d time.Duration) {
		_, in := next(w.t, s)
		w.staysWell(d)
		settle(in)
	}
	for name, c := range map[string]struct {
		config broker.Config
		run    func(*fixture)
	}{
		"no consumer on purpose": {run: func(*fixture) {}},
		"a consumer that has left": {run: func(w *fixture) {
			rt := w.runtime(weida.Options{})
			s := rt.Subscriber(weida.ClientTLS{})
			must(w.t, errors.Join(s.Subscribe(""), s.Connect(deadline(w.t), w.url+"/q"), s.Grant("", 3)))
			w.want(s, "a/1")
			must(w.t, rt.Shutdown())
		}},
		"a filter that matches nothing": {run: func(w *fixture) { w.consumer(weida.Options{}, "/q", "other", 1) }},
		"a handler of 50 s with a prefetch": {run: func(w *fixture) {
			s := w.consumer(weida.Options{}, "/q", "", 9)
			for range 3 {
				handle(w, s, 50*time.Second)
			}
		}},
		"a handler that gets slower": {run: func(w *fixture) {
			s := w.consumer(weida.Options{}, "/q", "", 9)
			for _, seconds := range []time.Duration{50, 90, 170} {
				handle(w, s, seconds*time.Second)
			}
		}},
		"a handler within settle_timeout": {broker.Config{SettleTimeout: 5 * time.Minute}, func(w *fixture) {
			s := w.consumer(weida.Options{}, "/q", "", 9)
			handle(w, s, 4*time.Minute)
			handle(w, s, 0)
			handle(w, s, 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, oneQueue("/q", c.config))
				w.confirmed(w.producer("/q"), "a", "a", "a")
				c.run(w)
				w.staysWell(3 * time.Minute)
			})
		})
	}
}
