package weirtest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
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
	next atomic.Int64
}

// Await waits for the given number of additional acks.
func (a *Feeder) Await(t *testing.T, more int) {
	t.Helper()
	wanted := a.AckedCount() + more
	launchtest.Until(t, "more acks", func() bool { return a.AckedCount() >= wanted })
}

// Payload returns a record that is about to be sent.
func (a *Feeder) Payload() string {
	payload := fmt.Sprint("record ", a.next.Add(1))
	a.Send(payload)
	return payload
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
		payload := a.Payload()
		if c.Push(ctx, weir.Durable, []byte(payload)) == nil {
			a.Ack(payload, "")
		}
	}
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
		payload := a.Payload()
		switch i % 10 {
		case 0:
			if c.Push(ctx, weir.Durable, []byte(payload)) == nil {
				a.Ack(payload, "")
			}
		case 1:
			if c.Push(ctx, weir.Buffered, []byte(payload)) == nil {
				a.Ack(payload, "")
			}
		case 2:
			if at, err := c.PushTracked(ctx, weir.Durable, []byte(payload)); err == nil {
				a.Ack(payload, at.ID.String())
			}
		default:
			_ = p.Send(ctx, []byte(payload), func(o weir.Outcome) { // an error means no ack
				if o.State == weir.Acked {
					a.Ack(payload, "")
				}
			})
		}
	}
	_ = p.Close(ctx) // records without a reply count as unacked
}
