package trouble

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"
)

// distance is how long the endpoint takes to answer.
const distance = 30 * time.Millisecond

// endpoint refuses a request with the status of its worst record, and then stores nothing of it.
type endpoint struct {
	*httptest.Server
	Case

	mu       sync.Mutex
	requests int64
	back     time.Time // the end of the outage
	arrived  map[int]bool
}

func newEndpoint(c Case) *endpoint {
	e := &endpoint{Case: c, arrived: map[int]bool{}}
	e.Server = httptest.NewServer(e)
	return e
}

// Close does not wait for a slow request.
func (e *endpoint) Close() { _ = e.Config.Close() }

func (e *endpoint) counts() (arrived int, requests int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.arrived), e.requests
}

// isDown counts a request, and reports whether it fails whatever it holds.
func (e *endpoint) isDown() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.requests++; e.requests == 4 {
		e.back = time.Now().Add(e.Outage)
	}
	return time.Now().Before(e.back) || rand.Float64() < e.Flaky
}

func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer := http.StatusOK
	if e.isDown() {
		answer = http.StatusInternalServerError
	}
	body, err := e.read(r.Body)
	if err != nil {
		panic(http.ErrAbortHandler)
	}
	var numbers []int
	for line := range bytes.Lines(body) {
		var status, number int
		_, _ = fmt.Sscan(string(line[:min(len(line), 20)]), &status, &number) // push wrote it
		answer, numbers = max(answer, status), append(numbers, number)
	}
	time.Sleep(distance)
	w.WriteHeader(answer)
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := 0; i < len(numbers) && answer == http.StatusOK; i++ {
		e.arrived[numbers[i]] = true
	}
}

// read reads a body, at the speed of the slow link if the case has one.
func (e *endpoint) read(r io.Reader) ([]byte, error) {
	if e.Bytes == 0 {
		return io.ReadAll(r)
	}
	var body bytes.Buffer
	for tick := time.Tick(time.Second / 10); ; <-tick {
		if _, err := io.CopyN(&body, r, slowLink/10); err == io.EOF {
			return body.Bytes(), nil
		} else if err != nil {
			return nil, err
		}
	}
}
