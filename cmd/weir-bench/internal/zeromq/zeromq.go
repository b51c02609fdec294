// Package zeromq measures weida/zmq and libzmq in the same way: two sockets with default options in one process, over
// loopback TCP. The time runs from the first message's arrival to the last one's.
package zeromq

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/weida/zmq"
)

// Case is one measurement.
type Case struct {
	IsRequest bool // REQ and REP with an echo, instead of PUSH and PULL
	Bytes     int
	Count     int
}

type sender interface {
	zmq.Socket
	Send(context.Context, ...[]byte) error
}

type receiver interface {
	zmq.Socket
	Receive(context.Context) ([][]byte, error)
}

// Ours returns the time that weida/zmq takes.
func Ours(ctx context.Context, c Case) (took time.Duration, err error) {
	client, server, err := c.sockets()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, client.Close(), server.Close()) }()
	endpoint, err := server.Bind("tcp://127.0.0.1:*")
	if err != nil {
		return 0, err
	}
	if err := client.Connect(endpoint); err != nil {
		return 0, err
	}
	sent := make(chan error, 1)
	go func() { sent <- c.send(ctx, client) }()
	took, err = c.serve(ctx, server)
	if err != nil {
		return 0, err
	}
	return took, <-sent
}

func (c Case) sockets() (sender, receiver, error) {
	if c.IsRequest {
		req, reqErr := zmq.NewReq(zmq.Options{})
		rep, repErr := zmq.NewRep(zmq.Options{})
		return req, rep, errors.Join(reqErr, repErr)
	}
	push, pushErr := zmq.NewPush(zmq.Options{})
	pull, pullErr := zmq.NewPull(zmq.Options{})
	return push, pull, errors.Join(pushErr, pullErr)
}

func (c Case) send(ctx context.Context, client sender) error {
	frames := [][]byte{make([]byte, c.Bytes)}
	for range c.Count + 1 {
		if err := client.Send(ctx, frames...); err != nil {
			return err
		}
		if !c.IsRequest {
			continue
		}
		if _, err := c.receive(ctx, client.(receiver)); err != nil {
			return err
		}
	}
	return nil
}

func (c Case) serve(ctx context.Context, server receiver) (time.Duration, error) {
	var began time.Time
	for i := range c.Count + 1 {
		frames, err := c.receive(ctx, server)
		if err != nil {
			return 0, err
		}
		if i == 0 {
			began = time.Now()
		}
		if !c.IsRequest {
			continue
		}
		if err := server.(sender).Send(ctx, frames...); err != nil {
			return 0, err
		}
	}
	return time.Since(began), nil
}

func (c Case) receive(ctx context.Context, from receiver) ([][]byte, error) {
	frames, err := from.Receive(ctx)
	if err == nil && len(frames[0]) != c.Bytes {
		return nil, fmt.Errorf("a message has %d bytes instead of %d", len(frames[0]), c.Bytes)
	}
	return frames, err
}
