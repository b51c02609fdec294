// Package endpoint is the server on loopback to which all benchmarks deliver. A script says what it answers.
package endpoint

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// Script returns the status for a whole request. It is called concurrently, may take its time, and must not
// keep body.
type Script func(header http.Header, body []byte) (status int)

// Over HTTP/1.1, a script may return one of these instead of a status.
const (
	// Silence leaves the request unanswered until the client gives up.
	Silence = -1
	// Reset resets the connection.
	Reset = -2
)

// Endpoint is a running server.
type Endpoint struct {
	URL  string
	Port int
	// CAFile has the certificate, or is empty without TLS.
	CAFile string

	stop    func()
	running sync.WaitGroup
}

// Close closes all connections, and waits for the scripts that are running.
func (e *Endpoint) Close() {
	e.stop()
	e.running.Wait()
}

// Start serves HTTP/1.1. It does without net/http's server, which costs more for each request than the programs
// with which it shares the CPUs.
func Start(script Script) (*Endpoint, error) { return StartSlow(script, 0) }

// StartSlow is like Start, but reads each body at that speed, unless it is 0.
func StartSlow(script Script, bytesPerSecond int64) (*Endpoint, error) {
	return listen("http", func(c *net.TCPConn) {
		in := bufio.NewReader(c)
		var body bytes.Buffer
		for { // after a failure, the client sends the request again
			request, err := http.ReadRequest(in)
			if err != nil {
				return
			}
			if err := readBody(&body, request.Body, bytesPerSecond); err != nil {
				return
			}
			if err := answer(c, script(request.Header, body.Bytes())); err != nil {
				return
			}
		}
	})
}

// StartLines serves plain TCP. Each line is a request without a header, and gets no answer.
func StartLines(script Script) (*Endpoint, error) {
	return listen("tcp", func(c *net.TCPConn) {
		for lines := bufio.NewScanner(c); lines.Scan(); {
			script(nil, lines.Bytes())
		}
	})
}

func listen(scheme string, serve func(*net.TCPConn)) (*Endpoint, error) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, fmt.Errorf("endpoint: %w", err)
	}
	open, stop := context.WithCancel(context.Background())
	context.AfterFunc(open, func() { l.Close() })
	e := &Endpoint{URL: fmt.Sprintf("%s://%s/", scheme, l.Addr()), Port: l.Addr().(*net.TCPAddr).Port, stop: stop}
	e.running.Go(func() {
		for {
			c, err := l.AcceptTCP()
			if err != nil {
				return
			}
			e.running.Go(func() {
				defer c.Close()
				defer context.AfterFunc(open, func() { c.Close() })()
				serve(c)
			})
		}
	})
	return e, nil
}

func readBody(to *bytes.Buffer, from io.Reader, bytesPerSecond int64) error {
	to.Reset()
	if bytesPerSecond == 0 {
		_, err := to.ReadFrom(from)
		return err
	}
	const steps = 10 // a second
	for tick := time.Tick(time.Second / steps); ; <-tick {
		_, err := io.CopyN(to, from, bytesPerSecond/steps)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func answer(c *net.TCPConn, status int) error {
	switch status {
	case Silence:
		_, err := io.Copy(io.Discard, c)
		return err
	case Reset:
		_ = c.SetLinger(0) // otherwise the client sees a plain close
		return net.ErrClosed
	}
	// OTLP clients want this type, and the others ignore it.
	const head = "HTTP/1.1 %d %s\r\nContent-Type: application/x-protobuf\r\nContent-Length: 0\r\n\r\n"
	_, err := fmt.Fprintf(c, head, status, http.StatusText(status))
	return err
}
