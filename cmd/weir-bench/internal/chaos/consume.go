package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

const (
	// consumeCredit is effectively unlimited. The queue limits the messages in flight.
	consumeCredit = 1 << 40
	redial        = 100 * time.Millisecond
	reportTick    = 50 * time.Millisecond
	maxBody       = 1 << 20
)

// idFormat prints the bytes of a record id as weir does.
const idFormat = "sha256:%x"

// consumer holds the state of a consumer process.
type consumer struct {
	log *os.File

	mu   sync.Mutex
	done []done // logged but not yet reported; guarded by mu
}

// done is a processed message.
type done struct {
	report *weida.Reporter
	bytes  uint64
}

// Consume receives messages from a queue until ctx is done, and logs each with its record id and
// attempt. It delays and batches its reports, so that killing it causes redeliveries. Poison
// messages are returned to the queue.
func Consume(ctx context.Context, url, log string) error {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	rt, err := weida.NewRuntime(weida.Options{Reconnect: weida.ReconnectPolicy{Max: time.Second}})
	if err != nil {
		return errors.Join(err, file.Close())
	}
	s := rt.Subscriber(weida.ClientTLS{})
	events := s.Events()
	if err := s.Subscribe(""); err != nil {
		return errors.Join(err, rt.Shutdown(), file.Close())
	}
	c := &consumer{log: file}
	var wg sync.WaitGroup
	wg.Go(func() { stayConnected(ctx, s, events, url) })
	wg.Go(func() { c.report(ctx) })
	for {
		in, rerr := s.Recv(ctx)
		if rerr != nil {
			break // ctx is done
		}
		if err = c.handle(in); err != nil {
			break
		}
	}
	err = errors.Join(err, rt.Shutdown(), file.Close())
	wg.Wait()
	return err
}

// report periodically reports the processed messages until ctx is done.
func (c *consumer) report(ctx context.Context) {
	tick := time.NewTicker(reportTick)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		all := c.done
		c.done = nil
		c.mu.Unlock()
		for _, d := range all {
			d.report.Report(weida.LevelProcessed, d.bytes)
			d.report.Finish()
		}
	}
}

// stayConnected reconnects as needed and grants credit on every new link, until ctx is done.
func stayConnected(ctx context.Context, s *weida.Subscriber, events *weida.Events, url string) {
	connect := func() {
		for s.Connect(ctx, url) != nil && ctx.Err() == nil {
			time.Sleep(redial)
		}
	}
	connect()
	for {
		e, err := events.Next(ctx)
		if err != nil {
			return
		}
		switch e.(type) {
		case weida.Connected, weida.Missed:
			_ = s.Grant("", consumeCredit) // fails if the link has closed; the next link gets a new grant
		case weida.GaveUp:
			connect()
		}
	}
}

// handle processes one message and ignores incomplete ones. It fails if the message has no number
// or cannot be logged.
func (c *consumer) handle(in *weida.IncomingTransfer) error {
	report := in.Reporter()
	body, err := in.Collect(maxBody)
	if err != nil {
		report.Finish()
		return nil // the link has closed
	}
	n, err := numberOf(body)
	if err != nil {
		return err
	}
	if isPoison(n) {
		report.Finish()
		return nil
	}
	id, _ := in.Meta().Extension(broker.RecordIDExtension)
	if _, err := fmt.Fprintf(c.log, "%d %d %d "+idFormat+"\n", n, in.Meta().DeliveryAttempt, time.Now().UnixNano(),
		id); err != nil {
		return err
	}
	c.mu.Lock()
	c.done = append(c.done, done{report, uint64(len(body))})
	c.mu.Unlock()
	return nil
}
