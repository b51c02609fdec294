//go:build faults && linux

package combined

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A fault is how a destination fails.
type fault int

const (
	healthy fault = iota
	unavailable
	serverError
	denied
	hangsUp
	// With the others, some requests succeed.
	flaky
	throttled
	losesResponses
	faults
)

// behavior is how a destination responds.
type behavior struct {
	fault   fault
	rejects bool // the bad records
	// slow is not nil while a request with a busy key takes slowLatency. Closing it ends that.
	slow chan struct{}

	requests      int
	failures      int
	slowResponses int
}

// slowLatency is just enough for weir to consider a key busy.
const slowLatency = 450 * time.Millisecond

// runHeader has the number of the start or reload whose configuration made the request.
const runHeader = "Test-Run"

// replayRun is the run of a replay of delivered records.
const replayRun = -1

// The endpoint serves all destinations of a history. The model's lock guards it.
type endpoint struct {
	*httptest.Server
	model *model
	// firstRun and lastRun are the runs of the current process. A request of an earlier process can wait in a socket
	// for any time.
	firstRun, lastRun int
}

func newEndpoint(m *model) *endpoint {
	e := &endpoint{model: m}
	e.Server = httptest.NewServer(e)
	return e
}

// noResponse stands for a closed connection.
const noResponse = 0

func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := readBody(r)
	if err != nil {
		panic(http.ErrAbortHandler) // weir was killed meanwhile
	}
	slot, _ := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
	d := e.model.destinations[slot]
	status, slow := e.decide(d, r.Header, body)
	if slow != nil {
		select {
		case <-time.After(slowLatency):
		case <-slow:
		case <-r.Context().Done():
		}
		e.model.Lock()
		d.slowResponses++
		e.model.Unlock()
	}
	if status == noResponse {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
}

func readBody(r *http.Request) ([]byte, error) {
	if r.Header.Get("Content-Encoding") != "gzip" {
		return io.ReadAll(r.Body)
	}
	plain, err := gzip.NewReader(r.Body)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(plain)
}

// decide stores the records of a request or none. It returns the response, and the channel that delays it, if any.
func (e *endpoint) decide(d *destination, header http.Header, body []byte) (status int, slow chan struct{}) {
	e.model.Lock()
	defer e.model.Unlock()
	run, _ := strconv.Atoi(header.Get(runHeader))
	if run == replayRun {
		for _, r := range e.parse(d, header, body) {
			e.model.checkSelected(d, r, run)
			e.model.checkReplayed(d, r)
		}
		return http.StatusOK, nil
	}
	if run < e.firstRun {
		return noResponse, nil
	}
	records := e.parse(d, header, body)
	for _, r := range records {
		e.model.checkSelected(d, r, run)
	}
	d.requests++
	status, stores := d.respond(records)
	if status != http.StatusOK {
		d.failures++
		d.calm = false
		d.troubled = true
	}
	if !stores {
		return status, nil
	}
	for _, r := range records {
		e.model.accept(d, r, run < e.lastRun)
	}
	if slices.ContainsFunc(records, (*record).isBusy) {
		return status, d.slow
	}
	return status, nil
}

func (e *endpoint) parse(d *destination, header http.Header, body []byte) (records []*record) {
	for line := range bytes.SplitSeq(bytes.TrimSuffix(body, []byte("\n")), []byte("\n")) {
		var id []byte
		switch d.settings["http.format"] {
		case `"raw"`:
			id = []byte(header.Get("Idempotency-Key"))
		case "":
			id, line, _ = bytes.Cut(line, []byte(" "))
		}
		if r := e.model.identify(line, e.model.checkOwnID(d, line, string(id))); r != nil {
			records = append(records, r)
		}
	}
	return records
}

func (b *behavior) respond(records []*record) (status int, stores bool) {
	isUnlucky := b.requests%4 == 0
	switch {
	case b.fault == unavailable:
		return http.StatusServiceUnavailable, false
	case b.fault == serverError, b.fault == flaky && isUnlucky:
		return http.StatusInternalServerError, false
	case b.fault == denied:
		return http.StatusUnauthorized, false
	case b.fault == hangsUp:
		return noResponse, false
	case b.fault == throttled && isUnlucky:
		return http.StatusTooManyRequests, false
	case b.rejects && slices.ContainsFunc(records, func(r *record) bool { return r.bad }):
		return http.StatusBadRequest, false
	case b.fault == losesResponses && isUnlucky:
		return noResponse, true
	}
	return http.StatusOK, true
}

// repair makes the destination accept everything at once.
func (b *behavior) repair() {
	b.fault = healthy
	b.rejects = false
	if b.slow != nil {
		close(b.slow)
		b.slow = nil
	}
}
