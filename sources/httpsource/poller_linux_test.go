package httpsource

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/sourcetest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sources"
)

func overTCP() siteOptions {
	return siteOptions{Options: Options{Listen: "127.0.0.1:0", Format: FormatRecord}}
}

func TestSuiteWithAPoller(t *testing.T) {
	for _, network := range []string{"tcp", "unix"} {
		t.Run(network, func(t *testing.T) {
			sourcetest.Run(t, func(t *testing.T, log sources.Log) sourcetest.Fixture {
				listen := "127.0.0.1:0"
				if network == "unix" {
					listen = filepath.Join(t.TempDir(), "s")
				}
				s, err := New(Options{Listen: listen}, log)
				if err != nil {
					t.Fatal(err)
				}
				pollAtOnce(s)
				return fixture(t, s)
			})
		})
	}
}

func TestOnlyOneOfManyBusySendersIsPolled(t *testing.T) {
	e := openSite(t, overTCP(), func(s *Source) {
		s.set.Timeout = hang
		s.pollers.all[0].maxIdle = hang
	})
	busy := e.dial()
	requestsUntilPolled := func(limit int) (n int) {
		_, before := e.polled()
		for ; n < limit; n++ {
			busy.send(post("/", "x"))
			busy.want(http.StatusOK)
			if _, now := e.polled(); now > before {
				break
			}
		}
		return n
	}
	for others := range pollFrom - 1 {
		if requestsUntilPolled(2*pollAfter) < 2*pollAfter {
			t.Fatalf("a sender is polled beside %d others", others)
		}
		e.dial().send(strings.TrimSuffix(post("/", "unfinished"), "d"))
		e.await("the request is under way", func() bool { return e.src.pollers.senders.Load() == int64(others+1) })
	}
	if n := requestsUntilPolled(100); n != 1 {
		t.Errorf("a busy sender is polled after %d more requests, want 1", n)
	}
	// A sender that keeps leaving the poller is taken ever more rarely.
	for _, wait := range []int{2 * pollAfter, 4 * pollAfter} {
		busy.send(post("/unrouted", "x"))
		busy.want(http.StatusNotFound)
		if n := requestsUntilPolled(100); n != wait+1 {
			t.Errorf("the sender is polled again after %d requests, want %d", n, wait+1)
		}
	}
}

func TestSourcesWithTLSOrSignaturesHaveNoPoller(t *testing.T) {
	for _, s := range []*Source{{set: Options{CertFile: "own.pem"}}, {verifier: new(verifier)}} {
		if len(newPollers(s).all) > 0 {
			t.Errorf("the source with %+v has a poller", s.set)
		}
	}
}

func TestAPollerRespondsOnlyAfterTheSync(t *testing.T) {
	for want, failure := range map[int]error{200: nil, 503: errors.New("the disk fails")} {
		e := openSite(t, overTCP(), pollAtOnce)
		all := e.dialPolled(10)
		gate := e.holdSyncs(failure)
		all[0].send(post("/", "held 0"))
		<-gate.Reached()
		for i, s := range all[1:] {
			s.send(post("/", fmt.Sprint("held ", i+1)))
		}
		if n := all[0].queued(unix.SIOCINQ); n > 0 {
			t.Fatalf("%d bytes of a response came before the sync", n)
		}
		gate.Release()
		all[0].want(want)
		for i, s := range all[1:] {
			if s.status() == http.StatusOK && !slices.Contains(e.records(), fmt.Sprint("held ", i+1)) {
				t.Errorf("request %d got 200, and is not on stable storage", i+1)
			}
		}
		if _, requests := e.polled(); requests != len(all) {
			t.Errorf("the poller answered %d requests, want %d", requests, len(all))
		}
	}
}

func TestAStopAnswersThePolledRequestThatWaitsForItsSync(t *testing.T) {
	e := openSite(t, overTCP(), pollAtOnce)
	all := e.dialPolled(5)
	gate := e.holdSyncs(nil)
	all[0].send(post("/", "held"))
	<-gate.Reached()
	e.stop()
	for _, idle := range all[1:] {
		idle.want(0)
	}
	gate.Release()
	if response, err := http.ReadResponse(all[0].in, nil); err != nil || response.StatusCode != 200 || !response.Close {
		t.Fatalf("got %+v and %v, want 200 and the end of the connection", response, err)
	}
	all[0].want(0)
}

func TestAStopAnswersEveryStoredRequest(t *testing.T) {
	random := seedtest.Rand(t)
	for range testtier.Size(10, 200) {
		e := openSite(t, overTCP(), pollAtOnce)
		var mu sync.Mutex
		var acked []string
		var senders sync.WaitGroup
		stopAt := 1 + random.IntN(200)
		for number, s := range e.dialPolled(sendersPerPoller + 8) {
			senders.Go(func() {
				for i := 0; ; i++ {
					text := fmt.Sprint(number, " ", i)
					var headers []string
					if i%(2+number%5) == 1 { // so that the stop meets handovers in both directions
						headers = append(headers, "Content-Encoding: identity")
					}
					s.send(post("/", text, headers...))
					if s.status() != http.StatusOK {
						return
					}
					mu.Lock()
					acked = append(acked, text)
					if len(acked) == stopAt {
						e.stop()
					}
					mu.Unlock()
				}
			})
		}
		senders.Wait()
		e.stop()
		e.stopped()
		stored := slices.DeleteFunc(e.records(), func(text string) bool { return text == "first" })
		slices.Sort(stored)
		slices.Sort(acked)
		if !slices.Equal(stored, acked) || len(acked) < stopAt {
			t.Fatalf("the stop came after %d acks\nstored: %q\nacked:  %q", stopAt, stored, acked)
		}
	}
}

func TestCloseEndsPolledConnectionsDuringASync(t *testing.T) {
	e := openSite(t, overTCP(), pollAtOnce)
	all := e.dialPolled(3)
	gate := e.holdSyncs(nil)
	all[0].send(post("/", "held"))
	<-gate.Reached()
	if err := e.src.Close(); err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		s.want(0)
	}
	e.stopped()
	gate.Release()
	e.awaitPolled(0)
}

func TestASenderThatReadsNoResponsesBlocksNoOther(t *testing.T) {
	e := openSite(t, siteOptions{}, pollAtOnce)
	all := e.dialPolled(2)
	slow, other := all[0], all[1]
	sent := 0
	for conns := 2; conns == 2; conns, _ = e.polled() { // until the socket's buffer is full
		slow.send(post("/", "slow"))
		sent++
		e.await("the request is read", func() bool { return slow.queued(unix.SIOCOUTQ) == 0 })
		other.send(post("/", "other"))
		other.want(http.StatusOK)
		other.send(post("/", "other")) // in a later batch than the slow sender's
		other.want(http.StatusOK)
	}
	slow.send(post("/unrouted", "last"))
	for range sent {
		slow.want(http.StatusOK)
	}
	slow.want(http.StatusNotFound)
}

func TestAnIdleConnectionLeavesThePoller(t *testing.T) {
	e := openSite(t, overTCP(), func(s *Source) {
		pollAtOnce(s)
		s.pollers.all[0].maxIdle = time.Millisecond
	})
	s := e.dial()
	for range 3 {
		s.send(post("/", "x"))
		s.want(http.StatusOK)
		e.await("net/http has the connection", func() bool { return e.src.pollers.senders.Load() == 0 })
	}
	if p := e.src.pollers.all[0]; p.conns == nil {
		t.Error("the connection was never polled")
	}
}

func TestOnlyAnIdlePolledConnectionIsReplaced(t *testing.T) {
	o := overTCP()
	o.MaxConnections = 3
	e := openSite(t, o, pollAtOnce)
	all := e.dialPolled(3)
	held, unread, idle := all[0], all[1], all[2]
	gate := e.holdSyncs(nil)
	held.send(post("/", "held"))
	<-gate.Reached()
	unread.send(post("/", "unread"))
	// The new connection may be refused until the idle one is old enough.
	e.await("a connection is replaced", func() bool {
		late := e.dial()
		defer late.Close()
		late.send("GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n")
		return late.status() == http.StatusOK
	})
	gate.Release()
	held.want(http.StatusOK)
	unread.want(http.StatusOK)
	idle.want(0)
}

// These checks depend on the connection, or on the state of the source.
func TestAPolledRequestIsRefusedOnce(t *testing.T) {
	var mu sync.Mutex
	var peers []string
	o := overTCP()
	o.Refused = func(r Refusal) {
		mu.Lock()
		defer mu.Unlock()
		peers = append(peers, r.Peer)
	}
	e := openSite(t, o, pollAtOnce)
	all := e.dialPolled(2)
	all[0].send(strings.Replace(post("/", "x"), "localhost", "other.example", 1))
	all[0].want(http.StatusMisdirectedRequest)
	others := e.src.newCharge()
	others.take(e.src.set.MemoryBytes)
	all[1].send(post("/", "x"))
	all[1].want(http.StatusServiceUnavailable)
	others.release()
	mu.Lock()
	defer mu.Unlock()
	if want := []string{all[0].LocalAddr().String(), all[1].LocalAddr().String()}; !slices.Equal(peers, want) {
		t.Errorf("refused %q, want %q", peers, want)
	}
	if got, want := e.src.Stats(), (Stats{Open: 2, Stored: 2, Records: 2, Refused: 1, Busy: 1}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
