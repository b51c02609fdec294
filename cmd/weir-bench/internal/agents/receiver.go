package agents

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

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
	distance  time.Duration // added to each HTTP request
	http, tcp net.Listener
	server    http.Server
	buffers   sync.Pool
	count     atomic.Int64

	mu     sync.Mutex
	began  time.Time // older records count from here
	last   time.Time // when the last one arrived
	delays *hdrhistogram.Histogram
}

func newReceiver(distance time.Duration) (r *receiver, err error) {
	r = &receiver{distance: distance, began: time.Now(), delays: load.NewHistogram()}
	r.server.Handler, r.buffers.New = r, func() any { return new(bytes.Buffer) }
	if r.http, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	if r.tcp, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, errors.Join(err, r.http.Close())
	}
	go func() { _ = r.server.Serve(r.http) }() // until close
	go func() {
		for c, err := r.tcp.Accept(); err == nil; c, err = r.tcp.Accept() {
			go r.readLines(c)
		}
	}()
	return r, nil
}

func (r *receiver) close() error { return errors.Join(r.server.Close(), r.tcp.Close()) }

func (r *receiver) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body := r.buffers.Get().(*bytes.Buffer)
	defer r.buffers.Put(body)
	body.Reset()
	if _, err := body.ReadFrom(req.Body); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	time.Sleep(r.distance)
	r.take(body.Bytes())
	w.Header().Set("Content-Type", "application/x-protobuf")
}

func (r *receiver) readLines(c net.Conn) {
	defer c.Close()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		r.take(lines.Bytes())
	}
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
