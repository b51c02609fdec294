package trouble

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"
)

// distance is how long the endpoint takes to answer.
const distance = 30 * time.Millisecond

// script refuses a request with the status of its worst record, and then stores nothing of it.
type script struct {
	Case

	mu       sync.Mutex
	requests int64
	back     time.Time // the end of the outage
	arrived  map[int]bool
}

func (s *script) counts() (arrived int, requests int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.arrived), s.requests
}

// isDown counts a request, and reports whether it fails whatever it holds.
func (s *script) isDown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	if s.requests == 4 {
		s.back = time.Now().Add(s.Outage)
	}
	return time.Now().Before(s.back) || rand.Float64() < s.Flaky
}

func (s *script) answer(_ http.Header, body []byte) int {
	answer := http.StatusOK
	if s.isDown() {
		answer = http.StatusInternalServerError
	}
	var numbers []int
	for line := range bytes.Lines(body) {
		var status, number int
		_, _ = fmt.Sscan(string(line[:min(len(line), 20)]), &status, &number) // push wrote it
		answer, numbers = max(answer, status), append(numbers, number)
	}
	time.Sleep(distance)
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := 0; i < len(numbers) && answer == http.StatusOK; i++ {
		s.arrived[numbers[i]] = true
	}
	return answer
}
