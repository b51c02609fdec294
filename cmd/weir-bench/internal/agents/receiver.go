package agents

import (
	"bytes"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
)

// Each record holds mark, followed by the time of its input in stampDigits hexadecimal digits. No
// encoding that an agent uses changes these characters.
const (
	mark        = "~at~"
	stampDigits = 16
)

// stamp writes the time now after each mark in b.
func stamp(b []byte, now time.Time) {
	digits := fmt.Appendf(nil, "%0*x", stampDigits, now.UnixNano())
	for found := true; found; {
		if _, b, found = bytes.Cut(b, []byte(mark)); found {
			copy(b, digits)
		}
	}
}

// receiver counts the records that arrive over HTTP or as lines over TCP, and measures their delays.
type receiver struct {
	http, tcp *endpoint.Endpoint
	count     atomic.Int64

	mu     sync.Mutex
	began  time.Time // older records count from here
	last   time.Time // when the last one arrived
	delays *hdrhistogram.Histogram
}

func newReceiver(distance time.Duration) (r *receiver, err error) {
	r = &receiver{began: time.Now(), delays: load.NewHistogram()}
	script := func(_ http.Header, body []byte) int {
		time.Sleep(distance)
		r.take(body)
		return http.StatusOK
	}
	r.http, err = endpoint.Start(script)
	if err != nil {
		return nil, err
	}
	r.tcp, err = endpoint.StartLines(script)
	if err != nil {
		r.http.Close()
		return nil, err
	}
	return r, nil
}

func (r *receiver) close() {
	r.http.Close()
	r.tcp.Close()
}

// take counts the records in b.
func (r *receiver) take(b []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now, n := time.Now(), int64(0)
	for ; ; n++ {
		var found bool
		if _, b, found = bytes.Cut(b, []byte(mark)); !found || len(b) < stampDigits {
			break
		}
		at, _ := strconv.ParseInt(string(b[:stampDigits]), 16, 64)             // 0 counts from began
		_ = r.delays.RecordValue(now.UnixNano() - max(at, r.began.UnixNano())) // fails only above a minute
	}
	if n > 0 {
		r.last = now
		r.count.Add(n)
	}
}

// restart forgets what has arrived.
func (r *receiver) restart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began = time.Now()
	r.delays.Reset()
	r.count.Store(0)
}

// result returns what has arrived since the start, until the last record or for at least least.
func (r *receiver) result(least time.Duration) load.Result {
	r.mu.Lock()
	defer r.mu.Unlock()
	return load.Result{
		Records: r.count.Load(), Elapsed: max(r.last.Sub(r.began), least),
		Latency: hdrhistogram.Import(r.delays.Export()),
	}
}
