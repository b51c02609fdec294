package httpsource

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
)

// These tests use Unix sockets, on which a request has arrived as soon as it is written.

func pollWithOne(s *Source) {
	pollAtOnce(s)
	s.pollers.all = s.pollers.all[:1]
}

// beginStop returns once the stop has reached every connection and poller.
func (e *site) beginStop() {
	e.stop()
	<-e.src.stopping.Done()
	for _, p := range e.src.pollers.all {
		e.await("the poller is closed", func() bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			return p.closed
		})
	}
}

// wantLast reads the remaining responses. The last one must announce the end of the connection, and no other may.
func (s *sender) wantLast(statuses ...int) {
	s.t.Helper()
	for i, want := range statuses {
		response, err := http.ReadResponse(s.in, nil)
		if err != nil {
			s.t.Fatalf("response %d of %v: %v", i+1, statuses, err)
		}
		_, err = io.Copy(io.Discard, response.Body)
		isLast := i == len(statuses)-1
		if err != nil || response.StatusCode != want || response.Close != isLast {
			s.t.Fatalf("response %d of %v: got %+v and %v", i+1, statuses, response, err)
		}
	}
	s.want(0)
}

func (e *site) wantRecords(want int) {
	e.t.Helper()
	e.stopped()
	if got := len(e.records()); got != want {
		e.t.Errorf("%d records are stored, want %d", got, want)
	}
}

func TestAStopAnswersWhatWaitsInAPollersSockets(t *testing.T) {
	const (
		export = `{"resourceLogs":[{"scopeLogs":[{"logRecords":[{}]}]}]}`
		asJSON = "Content-Type: application/json"
	)
	small := post("/v1/logs", export, asJSON)
	large := post("/v1/logs", export+strings.Repeat(" ", 8*maxPolledBytes), asJSON)
	refused := post("/v1/metrics", export, asJSON)
	chunked := fmt.Sprintf("POST /v1/logs HTTP/1.1\r\nHost: localhost\r\n%s\r\nTransfer-Encoding: chunked\r\n\r\n"+
		"%x\r\n%s\r\n0\r\n\r\n", asJSON, len(export), export)
	for name, c := range map[string]struct {
		input string
		want  []int
	}{
		"nothing":               {"", nil},
		"small":                 {small, []int{200}},
		"large":                 {large, []int{200}},
		"chunked":               {chunked, []int{200}},
		"HTTP 1.0":              {strings.Replace(small, "HTTP/1.1", "HTTP/1.0", 1), []int{200}},
		"expects 100":           {post("/v1/logs", export, asJSON, "Expect: 100-continue"), []int{100, 200}},
		"refused":               {refused, []int{404}},
		"malformed":             {"nonsense without end\r\n\r\n", []int{400}},
		"pipelined":             {small + large + chunked + small, []int{200, 503, 503, 503}},
		"after a refused one":   {refused + small, []int{404, 503}},
		"part of a body":        {small[:len(small)-1], []int{503}},
		"part of a chunk":       {chunked[:len(chunked)-10], []int{503}},
		"part of a second body": {small + small[:len(small)-1], []int{200, 503}},
		"part of a header":      {"POST /v1/logs HTTP/1.1\r\nHo", nil}, // 400 would keep the sender from retrying
	} {
		for _, isOTLP := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", OTLP ", isOTLP), func(t *testing.T) {
				e := openSite(t, siteOptions{isOTLP: isOTLP}, pollWithOne)
				held, waiting := e.dial(), e.dial()
				for _, s := range []*sender{held, waiting} {
					s.send(small)
					s.want(http.StatusOK)
				}
				e.awaitPolled(2)
				gate := e.holdSyncs(nil)
				held.send(small)
				<-gate.Reached()
				waiting.send(c.input)
				e.beginStop()
				gate.Release()
				held.wantLast(http.StatusOK)
				waiting.wantLast(c.want...)
				stored := 3
				if slices.Contains(c.want, http.StatusOK) {
					stored++
				}
				e.wantRecords(stored)
			})
		}
	}
}

func TestAStopAnswersMoreConnectionsThanOneBatchTakes(t *testing.T) {
	const senders = maxBatch + maxReady + 2
	o := Options{MaxConnections: senders, Format: FormatRecord} // so many whole requests would exceed memory_bytes
	e := openSite(t, siteOptions{Options: o}, pollWithOne)
	all := e.dialPolled(senders)
	gate := e.holdSyncs(nil)
	all[0].send(post("/", "held"))
	<-gate.Reached()
	for _, s := range all[1:] {
		s.send(post("/", "waiting"))
	}
	e.beginStop()
	gate.Release()
	for _, s := range all {
		s.wantLast(http.StatusOK)
	}
	e.wantRecords(2 * senders)
}

func TestAStopAnswersARequestAfterOneThatWaitsForItsSync(t *testing.T) {
	for name, c := range map[string]struct {
		adjust       func(*Source)
		isPolled     bool
		want, stored int
	}{
		"with net/http":     {pollNever, false, 503, 1},
		"before a handover": {pollWithOne, false, 503, 1},
		"with a poller":     {pollWithOne, true, 200, 3},
	} {
		t.Run(name, func(t *testing.T) {
			e := openSite(t, siteOptions{}, c.adjust)
			s := e.dial()
			if c.isPolled {
				s = e.dialPolled(1)[0]
			}
			gate := e.holdSyncs(nil)
			s.send(post("/", "held"))
			<-gate.Reached()
			s.send(post("/", "next"))
			e.beginStop()
			gate.Release()
			s.wantLast(http.StatusOK, c.want)
			e.wantRecords(c.stored)
		})
	}
}

func TestAStopAnswersRequestsDuringHandovers(t *testing.T) {
	for round := range testtier.Size(20, 100) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			e := openSite(t, siteOptions{}, pollAtOnce)
			leaving := e.dialPolled(4)
			joining := []*sender{e.dial(), e.dial(), e.dial(), e.dial()}
			for _, s := range joining {
				s.send(post("/", "first"))
			}
			for i := range joining {
				joining[i].want(http.StatusOK)
				joining[i].send(post("/", "last"))
				leaving[i].send(post("/", "last", "Content-Encoding: identity"))
			}
			e.stop()
			for _, s := range slices.Concat(leaving, joining) {
				s.want(http.StatusOK)
				s.want(0)
			}
			e.wantRecords(16)
		})
	}
}

// acceptedDuringStop returns a sender whose connection the source accepts just before its listener closes.
func (e *site) acceptedDuringStop(input string) *sender {
	e.t.Helper()
	l, err := net.Listen("unix", e.src.Addr().String()+"2")
	if err != nil {
		e.t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("unix", l.Addr().String())
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() { conn.Close() })
	accepted, err := l.Accept()
	if err != nil {
		e.t.Fatal(err)
	}
	s := &sender{Conn: conn, t: e.t, in: bufio.NewReader(conn)}
	s.send(input)
	e.stop()
	e.stopped()
	e.src.admitConnection(accepted)
	return s
}

func TestAStopAnswersAFirstRequest(t *testing.T) {
	e := openSite(t, siteOptions{}, pollAtOnce)
	e.acceptedDuringStop(post("/", "first")).wantLast(http.StatusOK)
	e.wantRecords(1)
}

func TestAStopAnswersAPrefaceWithGOAWAY(t *testing.T) {
	const (
		preface  = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
		settings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		goAway   = "\x00\x00\x08\x07\x00\x00\x00\x00\x00"
	)
	e := openSite(t, siteOptions{}, pollAtOnce)
	frames, err := io.ReadAll(e.acceptedDuringStop(preface + settings))
	if !strings.Contains(string(frames), goAway) {
		t.Errorf("got %q and %v", frames, err)
	}
}

func TestAStopEndsAConnectionWithAStreamedResponse(t *testing.T) {
	e := openSite(t, siteOptions{}, pollAtOnce)
	e.acceptedDuringStop(post("/logs/_bulk", "{\"index\":{}}\n{}\n")).wantLast(http.StatusOK)
	e.wantRecords(1)
}
