// Package compare runs the same workload against weir and its alternatives. Each system runs
// locally and is configured to reply only once a record is on stable storage.
package compare

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/sampledata"
)

// System is a system that stores and acknowledges records.
type System struct {
	Name string
	// Setting describes the configuration that makes its acks durable.
	Setting string
	// Start starts the system in an empty directory. The error wraps ErrMissing if it is not
	// installed, and ErrCannotStart if a peer exits or never listens.
	Start func(ctx context.Context, dir string) (*Server, error)
	// Producer returns the protocol state for a new connection.
	Producer func() Producer
}

// ErrMissing means that a system is not installed.
var ErrMissing = errors.New("compare: not installed")

// ErrCannotStart means that a peer is installed but does not run, as when it is too old for its setting.
var ErrCannotStart = errors.New("compare: cannot start")

// Producer speaks a system's protocol on one connection.
type Producer interface {
	// Hello performs the handshake.
	Hello(rw *bufio.ReadWriter) error
	// Request appends the request that stores a record.
	Request(b, payload []byte) []byte
	// Reply reads the reply to one request. It returns an error if the record was not stored.
	Reply(r *bufio.Reader) error
}

// Server is a running system.
type Server struct {
	PID              int
	Stop             func() error
	Network, Address string
}

// launch starts a program and waits until it accepts connections.
func launch(ctx context.Context, dir, network, address, program string, args ...string) (*Server, error) {
	path, err := exec.LookPath(program)
	if err != nil {
		return nil, fmt.Errorf("%w: %s", ErrMissing, program)
	}
	p, err := proc.StartServer(ctx, dir, network, address, append([]string{path}, args...)...)
	if err != nil {
		return nil, err
	}
	return &Server{p.PID(), p.Stop, network, address}, nil
}

// launchPeer is like launch for a system other than weir, without which the comparison can go on.
func launchPeer(ctx context.Context, dir, network, address, program string, args ...string) (*Server, error) {
	server, err := launch(ctx, dir, network, address, program, args...)
	if err != nil && !errors.Is(err, ErrMissing) {
		return nil, fmt.Errorf("%w: %w", ErrCannotStart, err)
	}
	return server, err
}

// Load describes a workload.
type Load struct {
	Connections, InFlight, Bytes int
	Duration                     time.Duration
}

// Run generates a closed-loop load: each connection keeps l.InFlight requests in flight.
func Run(ctx context.Context, s System, srv *Server, l Load) (load.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, l.Duration)
	defer cancel()
	if l.InFlight == 1 && l.Connections > 1 {
		return runSync(ctx, s, srv, l)
	}
	return load.Parallel(l.Connections, func() (load.Result, error) { return produce(ctx, s.Producer(), srv, l) })
}

const bufferBytes = 256 << 10

// produce alternates between refilling the window with a single write and reading the available
// replies.
func produce(ctx context.Context, p Producer, srv *Server, l Load) (load.Result, error) {
	nc, err := net.Dial(srv.Network, srv.Address)
	if err != nil {
		return load.Result{}, fmt.Errorf("compare: %w", err)
	}
	defer nc.Close()
	rw := bufio.NewReadWriter(bufio.NewReaderSize(nc, bufferBytes), bufio.NewWriter(nc))
	if err := p.Hello(rw); err != nil {
		return load.Result{}, fmt.Errorf("compare: hello: %w", err)
	}
	out := load.Result{Latency: load.NewHistogram()}
	record := sampledata.Event(l.Bytes)
	began := make([]time.Time, 0, l.InFlight)
	var buf []byte
	for ctx.Err() == nil || len(began) > 0 {
		buf = buf[:0]
		for len(began) < l.InFlight && ctx.Err() == nil {
			buf = p.Request(buf, record)
			began = append(began, time.Now())
		}
		if len(buf) > 0 {
			if _, err := nc.Write(buf); err != nil {
				return out, fmt.Errorf("compare: write: %w", err)
			}
		}
		n := 0
		for n < len(began) && (n == 0 || rw.Reader.Buffered() > 0) {
			if err := p.Reply(rw.Reader); err != nil {
				return out, fmt.Errorf("compare: reply: %w", err)
			}
			_ = out.Latency.RecordValue(int64(time.Since(began[n]))) // fails only above a minute
			n++
		}
		out.Records += int64(n)
		began = append(began[:0], began[n:]...)
	}
	return out, nil
}
