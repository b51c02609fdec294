package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// endpoint is a minimal loopback HTTP server that counts records. It parses HTTP/1.1 by hand
// because it shares CPUs with the daemon under test, and net/http's server costs more per request
// than the daemon does.
type endpoint struct {
	url      string
	ca       string       // certificate file; empty without TLS
	server   *http.Server // set only for HTTP/2
	records  atomic.Int64
	listener net.Listener
	mark     []byte // occurs once per record in a body; if nil, each body is one record
	wg       sync.WaitGroup

	mu    sync.Mutex
	conns []net.Conn
}

func startEndpoint(format string) (*endpoint, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("endpoint: %w", err)
	}
	e := &endpoint{url: "http://" + l.Addr().String() + "/", listener: l}
	switch format {
	case "ndjson":
		e.mark = []byte{'\n'}
	case "json":
		e.mark = []byte(`"index":`)
	}
	e.wg.Go(e.accept)
	return e, nil
}

func (e *endpoint) close() {
	if e.server != nil {
		_ = e.server.Close()
	}
	_ = e.listener.Close()
	e.mu.Lock()
	for _, nc := range e.conns {
		_ = nc.Close()
	}
	e.mu.Unlock()
	e.wg.Wait()
}

func (e *endpoint) accept() {
	for {
		nc, err := e.listener.Accept()
		if err != nil {
			return
		}
		e.mu.Lock()
		e.conns = append(e.conns, nc)
		e.mu.Unlock()
		e.wg.Go(func() {
			defer nc.Close()
			_ = e.serve(nc) // the client retries, and only complete requests are counted
		})
	}
}

// serve handles requests until the connection closes.
func (e *endpoint) serve(nc net.Conn) error {
	r := bufio.NewReaderSize(nc, 64<<10)
	for {
		length, err := readHeader(r)
		if err != nil {
			return err
		}
		n, err := e.count(r, length)
		if err != nil {
			return err
		}
		e.records.Add(n)
		if _, err := io.WriteString(nc, "HTTP/1.1 204 No Content\r\n\r\n"); err != nil {
			return err
		}
	}
}

var errRequest = errors.New("endpoint: request has no Content-Length")

// readHeader reads a request's header and returns its Content-Length.
func readHeader(r *bufio.Reader) (length int, err error) {
	length = -1
	for {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return 0, err
		}
		line = bytes.TrimRight(line, "\r\n")
		if len(line) == 0 {
			break
		}
		if name, value, ok := bytes.Cut(line, []byte{':'}); ok && strings.EqualFold(string(name), "Content-Length") {
			if length, err = strconv.Atoi(string(bytes.TrimSpace(value))); err != nil {
				return 0, err
			}
		}
	}
	if length < 0 {
		return 0, errRequest
	}
	return length, nil
}

// count reads a body and returns how many records are in it.
func (e *endpoint) count(r *bufio.Reader, length int) (n int64, err error) {
	for length > 0 {
		b, err := r.Peek(min(length, max(1, r.Buffered())))
		if err != nil {
			return 0, err
		}
		n += int64(bytes.Count(b, e.mark)) * int64(min(1, len(e.mark)))
		keep := 0
		if len(b) < length {
			keep = min(len(b)-1, max(0, len(e.mark)-1)) // a mark may span two reads
		}
		if _, err := r.Discard(len(b) - keep); err != nil {
			return 0, err
		}
		length -= len(b) - keep
		if keep > 0 {
			if _, err := r.Peek(keep + 1); err != nil {
				return 0, err
			}
		}
	}
	if e.mark == nil {
		return 1, nil
	}
	return n, nil
}
