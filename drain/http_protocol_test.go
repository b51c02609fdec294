package drain_test

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/httpsink"
)

// TestFaultsOverHTTP runs known faults of delivery against a real server and socket,
// and checks the ledger after each.
func TestFaultsOverHTTP(t *testing.T) {
	testtier.Extended(t)
	for _, row := range []struct {
		name   string
		protos []protocol
		run    func(t *testing.T, proto protocol)
	}{
		{"redirect", allProtocols(), testRedirect},
		{"endpoint fault", testtier.Size(onlyPlain(), allProtocols()), testEndpointAtFault},
		{"408, 425 and resets", allProtocols(), testBrokenExchange},
		{"idle connection closes", onlyHTTP1(), testIdleConnectionCloses},
		{"GOAWAY", onlyHTTP2(), testGoAway},
		{"partial success", allProtocols(), testPartialSuccess},
		{"dead-letter store fails", allProtocols(), testDeadLetterStoreFails},
		{"requeue", allProtocols(), testRequeue},
		{"stop in flight", allProtocols(), testStopInFlight},
		{"damaged record", allProtocols(), testDamagedRecord},
		{"one bad record", allProtocols(), testOneBadRecord},
		{"many segments", onlyPlain(), testManySegments},
		{"server hangs", allProtocols(), testServerHangs},
		{"long outage", testtier.Size(onlyPlain(), allProtocols()), testLongOutage},
		{"Retry-After", append(onlyPlain(), onlyHTTP2()...), testRetryAfter},
		{"return from an outage", append(onlyPlain(), onlyHTTP2()...), testReturnFromOutage},
		{"large backlog", onlyPlain(), testLargeBacklog},
		{"panic in the sink", allProtocols(), testSinkPanics},
		{"lone record", allProtocols(), testLoneRecord},
		{"trickle", allProtocols(), testTrickle},
		{"ack while the server hangs", allProtocols(), testAckWhileServerHangs},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			for _, proto := range row.protos {
				t.Run(proto.name, func(t *testing.T) { row.run(t, proto) })
			}
		})
	}
}

// numbered returns n payloads that begin with name.
func numbered(name string, n int) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf("%s-%05d", name, i)
	}
	return all
}

// A redirect is not followed. It causes a hold, and the records go to the configured URL.
func testRedirect(t *testing.T, proto protocol) {
	statuses := []int{301, 302, 303, 307, 308}
	e := &endpoint{script: func(n int, w http.ResponseWriter, _ *request) bool {
		if n >= len(statuses) {
			return false
		}
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(statuses[n])
		return true
	}}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push("one")
	r.deliver(e, setup{})
	r.ledger(e, 0)
	r.wantState(drain.Held)
	for _, q := range e.all() {
		if q.path != "POST /" {
			t.Errorf("a request %s", q.path)
		}
	}
	if n := len(e.all()); n != len(statuses)+1 {
		t.Errorf("%d requests, want %d", n, len(statuses)+1)
	}
}

// Bad credentials, a wrong address and a failing load balancer lose no records.
func testEndpointAtFault(t *testing.T, proto protocol) {
	e := &endpoint{script: respondWith(401, 403, 404, 407, 410, 502, 503, 504)}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push(numbered("r", 5)...)
	scheme, _, _ := strings.Cut(e.URL, ":")
	for _, address := range []string{"no-such-host.invalid", "127.0.0.1:1"} { // DNS failure, connection refused
		r.deliver(e, setup{http: httpsink.Options{URL: scheme + "://" + address}})
		r.until("three attempts", func() bool { return r.shard().Attempts >= 3 })
		r.stopDrain()
	}
	r.deliver(e, setup{http: httpsink.Options{Format: httpsink.FormatNDJSON}})
	r.ledger(e, 0)
	r.wantState(drain.Held)
	r.wantState(drain.Retrying)
	r.wantOnce(e)
}

// Requests are retried after a 408, a 425, or a connection that breaks during or after the body.
func testBrokenExchange(t *testing.T, proto protocol) {
	e := &endpoint{
		early: func(n int, _ http.ResponseWriter, r *http.Request) bool {
			if n%4 == 0 && n < 20 {
				_, _ = io.CopyN(io.Discard, r.Body, 100<<10)
				panic(http.ErrAbortHandler)
			}
			return false
		},
		script: func(n int, w http.ResponseWriter, _ *request) bool {
			if n >= 20 {
				return false
			}
			switch n % 4 {
			case 1:
				panic(http.ErrAbortHandler)
			case 2:
				w.WriteHeader(http.StatusRequestTimeout)
			case 3:
				w.WriteHeader(http.StatusTooEarly)
			}
			return true
		},
	}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	for _, p := range numbered("large", 3) {
		r.push(p + strings.Repeat("x", 256<<10))
	}
	r.deliver(e, setup{})
	r.ledger(e, 0)
	r.wantOnce(e)
}

// If a connection closes just as it is reused, the request is never resent without its body.
func testIdleConnectionCloses(t *testing.T, proto protocol) {
	const connections = 8
	r := newRig(t, nil, nil)
	e := &endpoint{connections: connections}
	e.front = func(n int, c net.Conn) {
		in := bufio.NewReader(c)
		for i := 0; ; i++ {
			if i == 1 && n%2 == 0 { // before the request is read
				_, _ = in.ReadString('\n')
				return
			}
			q, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			body, err := io.ReadAll(q.Body)
			if err != nil {
				return
			}
			arrived := &request{
				e: e, path: q.Method + " " + q.URL.Path, key: q.Header.Get("Idempotency-Key"),
				records: []string{string(body)},
			}
			e.mu.Lock()
			e.requests = append(e.requests, arrived)
			e.mu.Unlock()
			if i == 1 { // after the request is read
				return
			}
			arrived.accept(arrived.records...)
			_, _ = io.WriteString(c, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
		}
	}
	e.start(t, proto)
	r.push(numbered("r", 3*connections)...)
	r.deliver(e, setup{http: httpsink.Options{Concurrency: 1}, drain: drain.Options{MaxInFlight: 1}})
	r.ledger(e, 0)
	for _, q := range e.all() {
		if len(q.records[0]) != len("r-00000") {
			t.Errorf("a request with body %q", q.records[0])
		}
	}
	if e.started.Load() == 0 {
		t.Error("the last connection was never used")
	}
}

// The RFC 9113 frames that testGoAway needs.
const (
	frameData, frameHeaders, frameReset, frameSettings, frameGoAway = 0, 1, 3, 4, 7

	flagEnd, flagAck = 1, 1

	clientPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
)

func writeFrame(c net.Conn, kind, flags byte, stream uint32, numbers ...uint32) {
	b := binary.BigEndian.AppendUint32([]byte{0, 0, byte(4 * len(numbers)), kind, flags}, stream)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	_, _ = c.Write(b)
}

// readRequest reads frames up to the end of a request, and returns its stream.
func readRequest(c net.Conn) (uint32, error) {
	for {
		var h [9]byte
		if _, err := io.ReadFull(c, h[:]); err != nil {
			return 0, err
		}
		length := int64(h[0])<<16 | int64(h[1])<<8 | int64(h[2])
		if _, err := io.CopyN(io.Discard, c, length); err != nil {
			return 0, err
		}
		kind, flags := h[3], h[4]
		if kind == frameSettings && flags&flagAck == 0 {
			writeFrame(c, frameSettings, flagAck, 0)
		}
		if (kind == frameData || kind == frameHeaders) && flags&flagEnd != 0 {
			return binary.BigEndian.Uint32(h[5:]), nil
		}
	}
}

// A complete request that meets a GOAWAY, a stream reset or a closed connection is resent with the
// same key, even if the server has already processed it.
func testGoAway(t *testing.T, proto protocol) {
	ends := []func(c net.Conn, stream uint32){
		func(c net.Conn, _ uint32) { writeFrame(c, frameGoAway, 0, 0, 0, 0) },           // not processed
		func(c net.Conn, stream uint32) { writeFrame(c, frameGoAway, 0, 0, stream, 0) }, // perhaps processed
		func(c net.Conn, stream uint32) { writeFrame(c, frameGoAway, 0, 0, stream, 2) }, // internal error
		func(c net.Conn, stream uint32) { writeFrame(c, frameReset, 0, stream, 2) },
		func(net.Conn, uint32) {},
	}
	e := &endpoint{connections: len(ends)}
	seen := make(chan int, len(ends))
	e.front = func(n int, c net.Conn) {
		if _, err := io.CopyN(io.Discard, c, int64(len(clientPreface))); err != nil {
			return
		}
		writeFrame(c, frameSettings, 0, 0)
		stream, err := readRequest(c)
		if err != nil {
			return
		}
		seen <- n
		ends[n](c, stream)
	}
	e.script = func(n int, w http.ResponseWriter, q *request) bool {
		switch n {
		case 0: // reset the stream without a response
			q.accept(q.records...)
			panic(http.ErrAbortHandler)
		case 1: // GOAWAY after a response
			w.Header().Set("Connection", "close")
		}
		return false
	}
	e.start(t, proto)
	r := newRig(t, nil, nil)
	r.push(numbered("r", 6)...)
	r.deliver(e, setup{http: httpsink.Options{Concurrency: 1}, drain: drain.Options{MaxInFlight: 1}})
	r.ledger(e, 0)
	if len(seen) != len(ends) {
		t.Errorf("%d requests hit a closing connection, want %d", len(seen), len(ends))
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if first := e.requests[0]; e.times[first.records[0]] != 2 {
		t.Errorf("the record accepted without a response arrived %d times, want 2", e.times[first.records[0]])
	}
}

// failOnce returns a script that responds with 500 to the first request for each of the records.
// It goes by the record, because requests arrive in any order: a script that fails every second
// request can meet one record several times, which the drain then rightly parks.
func failOnce(records ...string) func(int, http.ResponseWriter, *request) bool {
	var failed sync.Map
	return func(_ int, w http.ResponseWriter, q *request) bool {
		if !slices.Contains(records, q.records[0]) {
			return false
		}
		if _, failedBefore := failed.LoadOrStore(q.records[0], true); failedBefore {
			return false
		}
		w.WriteHeader(http.StatusInternalServerError)
		return true
	}
}

// After a partial success, only the failed records are resent.
func testPartialSuccess(t *testing.T, proto protocol) {
	mixed := func(status, bad int, head, form, tail string) func(int, http.ResponseWriter, *request) bool {
		return func(n int, w http.ResponseWriter, q *request) bool {
			if n > 0 {
				return false
			}
			var items []string
			for i, p := range q.records {
				item := bad
				if i%2 == 1 { // the last one is a success
					q.accept(p)
					item = http.StatusOK
				}
				items = append(items, fmt.Sprintf(form, item))
			}
			w.WriteHeader(status)
			_, _ = io.WriteString(w, head+strings.Join(items, ",")+tail)
			return true
		}
	}
	for _, tc := range []struct {
		name   string
		http   httpsink.Options
		script func(int, http.ResponseWriter, *request) bool
		second int // records in the last request
	}{
		{
			"bulk",
			httpsink.Options{Format: httpsink.FormatNDJSON, Partial: httpsink.PartialBulk},
			mixed(200, 429, `{"errors":true,"items":[`, `{"index":{"status":%d}}`, `]}`), 5,
		},
		{
			"multi-status",
			httpsink.Options{Format: httpsink.FormatNDJSON},
			mixed(207, 500, `[`, `{"status":%d}`, `]`), 5,
		},
		{"one by one", httpsink.Options{}, failOnce("r-00000", "r-00002", "r-00004", "r-00006", "r-00008"), 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			e := (&endpoint{script: tc.script}).start(t, proto)
			r := newRig(t, nil, nil)
			r.push(numbered("r", 10)...)
			r.deliver(e, setup{http: tc.http})
			r.ledger(e, 0)
			r.wantOnce(e)
			all := e.all()
			if n := len(all[len(all)-1].records); n != tc.second {
				t.Errorf("the last request has %d records, want %d", n, tc.second)
			}
		})
	}
}
