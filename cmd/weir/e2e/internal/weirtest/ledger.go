package weirtest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/wab/record"
)

// Delivered returns the file sink's output.
func Delivered(t *testing.T, dir string) *ledger.Arrived {
	t.Helper()
	arrived := new(ledger.Arrived)
	text, err := os.ReadFile(filepath.Join(dir, "delivered.jsonl"))
	if err := errors.Join(err, arrived.ReadLines(text)); err != nil {
		t.Fatal(err)
	}
	return arrived
}

// Feeder pushes numbered records, and notes them and their acks in a ledger.
type Feeder struct {
	ledger.Sent
	Mix  ledger.Mix
	next atomic.Int64
}

// Await waits for the given number of additional acks.
func (a *Feeder) Await(t *testing.T, more int) {
	t.Helper()
	wanted := a.AckedCount() + more
	launchtest.Until(t, "more acks", func() bool { return a.AckedCount() >= wanted })
}

// Next returns a record that is about to be sent.
func (a *Feeder) Next() (name string, payload []byte) {
	name = a.Mix.Name(fmt.Sprint("record ", a.next.Add(1)))
	a.Send(name)
	return name, ledger.Payload(name)
}

// Verify fails the test unless the ledger balances and at least minAcked records were acked. The
// flags tell weir deadletter export where the dead letters are.
func Verify(t *testing.T, sent *ledger.Sent, arrived *ledger.Arrived, minAcked int, flags ...string) ledger.Result {
	t.Helper()
	export, err := exec.Command(Binary(t), append([]string{"deadletter", "export"}, flags...)...).Output()
	err = errors.Join(err, arrived.ReadDeadLetters(export, nil))
	got := ledger.Balance(sent, arrived)
	t.Log(got)
	if err = errors.Join(err, got.Err()); err != nil {
		t.Error(err)
	}
	if got.Acked < minAcked {
		t.Errorf("only %d records were acked: the test did too little", got.Acked)
	}
	return got
}

// ProduceOneByOne pushes durable records until ctx is done, waiting for each ack.
func (a *Feeder) ProduceOneByOne(ctx context.Context, socket string) {
	c := weir.New(weir.Options{Path: socket})
	defer c.Close()
	for ctx.Err() == nil {
		name, payload := a.Next()
		if c.Push(ctx, weir.Durable, payload) == nil {
			a.Ack(name, "")
		}
	}
}

// ProduceInPieces pauses inside each frame until ctx is done, and abandons one frame in four there. The ledger
// does not know an abandoned record, so no part of it may arrive.
func (a *Feeder) ProduceInPieces(ctx context.Context, socket string, random *rand.Rand) {
	c := weir.New(weir.Options{Path: socket})
	defer c.Close()
	pause := func() { _ = c.Health(ctx) } // a round trip, during which the daemon reads the first piece
	for ctx.Err() == nil && a.pushInPieces(ctx, socket, random, pause) {
	}
}

// pushInPieces pushes one record on a new connection, and reports whether the daemon was there.
func (a *Feeder) pushInPieces(ctx context.Context, socket string, random *rand.Rand, pause func()) bool {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	name := a.Mix.Name(fmt.Sprint("record ", a.next.Add(1)))
	push := frame.Append(nil, frame.Push, record.Durable, ledger.Payload(name))
	cut := 1 + random.IntN(len(push)-1)
	_, _ = conn.Write(push[:cut]) // after a failure, no ack comes
	pause()
	if random.IntN(4) == 0 {
		return true
	}
	a.Send(name)
	_, _ = conn.Write(push[cut:])
	reply := make([]byte, frame.HeaderLen)
	if _, err := io.ReadFull(conn, reply); err != nil {
		return false
	}
	if header, err := frame.ParseReplyHeader(reply, frame.Push); err == nil && header.Type == frame.Ack {
		a.Ack(name, "")
	}
	return true
}

// Produce pushes batches, and single records in both tiers, until ctx is done. It slows down after
// 1000 records to leave CPU time for servers that are slow to start.
func (a *Feeder) Produce(ctx context.Context, socket string) {
	p := weir.NewProducer(weir.ProducerOptions{Path: socket, BatchRecords: 50, Linger: time.Millisecond})
	c := weir.New(weir.Options{Path: socket})
	defer c.Close()
	slow := time.NewTicker(5 * time.Millisecond)
	defer slow.Stop()
	for i := 0; ctx.Err() == nil; i++ {
		if i > 1000 {
			<-slow.C
		}
		name, payload := a.Next()
		switch i % 10 {
		case 0:
			if c.Push(ctx, weir.Durable, payload) == nil {
				a.Ack(name, "")
			}
		case 1:
			if c.Push(ctx, weir.Buffered, payload) == nil {
				a.Ack(name, "")
			}
		case 2:
			if at, err := c.PushTracked(ctx, weir.Durable, payload); err == nil {
				a.Ack(name, at.ID.String())
			}
		default:
			_ = p.Send(ctx, payload, func(o weir.Outcome) { // an error means no ack
				if o.State == weir.Acked {
					a.Ack(name, "")
				}
			})
		}
	}
	_ = p.Close(ctx) // records without a reply count as unacked
}
