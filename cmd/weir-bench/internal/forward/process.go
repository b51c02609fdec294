package forward

import (
	"context"
	"strconv"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// BrokerCommand is the subcommand that calls ServeProcess.
const BrokerCommand = "forward-broker"

// freeMemory is the request to release unused memory.
const freeMemory = "free"

// Process is a broker in a child process. It is not safe for concurrent use.
type Process struct {
	*proc.Child
	hello hello
}

// StartBroker runs this binary as a broker and waits until it is ready.
func StartBroker(ctx context.Context, o BrokerOptions) (p *Process, err error) {
	p = &Process{}
	p.Child, err = proc.StartChild(ctx, &p.hello, BrokerCommand, "--dir", o.Dir, "--queue-bytes",
		strconv.Itoa(o.QueueBytes))
	return p, err
}

// URL returns the address of a queue.
func (p *Process) URL(path string) string { return p.hello.url(path) }

// Stats fetches the state of the queues.
func (p *Process) Stats() (st Stats, err error) {
	err = p.Call("", &st)
	return st, err
}

// Free makes the process release unused memory.
func (p *Process) Free() error { return p.Call(freeMemory, &Stats{}) }
