//go:build cluster && linux

package weidatest

import (
	"encoding/binary"
	"io"
	"math"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/ledger"
)

// ConsumeWithSub adds weida sub to the consumers. Only what it writes counts as delivered, and it is killed again
// and again while its output is blocked. inside is a command prefix, as in ClusterNode.
func (c *Clients) ConsumeWithSub(t *testing.T, url string, inside ...string) {
	args := append(slices.Clone(inside), Binary(t), "sub", "--queue", "--framing", "length", "--wait", "1h", url)
	t.Cleanup(func() { // in case the test fails before Finish
		c.End()
		c.work.Wait()
	})
	c.work.Go(func() {
		written := 0
		for c.ctx.Err() == nil {
			n, err := c.runSub(exec.CommandContext(c.ctx, args[0], args[1:]...))
			if err != nil && c.ctx.Err() == nil {
				t.Errorf("start weida sub: %v", err)
				return
			}
			written += n
		}
		if written == 0 {
			t.Error("weida sub wrote no message")
		}
	})
}

// runSub runs the command until it has killed it, and returns the number of messages that it wrote.
func (c *Clients) runSub(sub *exec.Cmd) (written int, err error) {
	output, err := sub.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := sub.Start(); err != nil {
		return 0, err
	}
	written = c.readMessages(output, 50+c.random.IntN(200))
	c.awaitConfirms(500) // its share of these fills the pipe
	_ = sub.Process.Kill()
	written += c.readMessages(output, math.MaxInt)
	_ = sub.Wait() // it was killed
	return written, nil
}

// readMessages notes up to limit messages with length framing. A kill may have cut the last one, which is ignored.
func (c *Clients) readMessages(output io.Reader, limit int) int {
	for n := range limit {
		var size uint32
		if binary.Read(output, binary.BigEndian, &size) != nil {
			return n
		}
		body := make([]byte, min(size, largeBytes))
		if _, err := io.ReadFull(output, body); err != nil {
			return n
		}
		c.Ledger.arrived.Deliver(string(body), ledger.Delivery{})
	}
	return limit
}

// awaitConfirms waits for more confirms, or until the producers stop.
func (c *Clients) awaitConfirms(more int) {
	wanted := c.Ledger.sent.AckedCount() + more
	poll := time.NewTicker(launch.Poll)
	defer poll.Stop()
	for c.Ledger.sent.AckedCount() < wanted && c.sending.Load() && c.ctx.Err() == nil {
		<-poll.C
	}
}
