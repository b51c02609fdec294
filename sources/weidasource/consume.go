package weidasource

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida"
)

const (
	// retryInterval is the pause before the broker is dialled, or the log is tried, again.
	retryInterval = 500 * time.Millisecond
	dialTimeout   = 10 * time.Second
	// allCredit leaves the limit to the queue's max_unsettled, and to workMemory.
	allCredit = 1 << 60
)

// consume takes messages from one address of the queue until ctx is done or the source is closed.
func (s *Source) consume(ctx context.Context, url string) {
	for {
		sub := s.runtime.Subscriber(weida.ClientTLS{Identity: s.identity})
		err := s.subscribe(ctx, sub, url)
		if ctx.Err() != nil || errors.Is(err, weida.ErrClosed) {
			return // the link stays until the last settlements have left
		}
		_ = sub.Close() // it always returns nil
		if op, ok := errors.AsType[*weida.OpError](err); ok {
			err = op.Err // without the long address
		}
		s.reach.failed(url, err, time.Now())
		if !beat.Sleep(ctx, retryInterval) {
			return
		}
	}
}

// subscribe consumes over one link, and returns why that has ended.
func (s *Source) subscribe(ctx context.Context, sub *weida.Subscriber, url string) error {
	var settling sync.WaitGroup
	defer settling.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	events := sub.Events()
	settling.Go(func() { cancel(awaitLoss(ctx, events)) })
	if err := connect(ctx, sub, url); err != nil {
		return err
	}
	s.reach.linked(url, time.Now())
	for {
		t, err := sub.Recv(ctx)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		} else if err != nil {
			return err
		}
		a, err := s.receive(ctx, t)
		if ctx.Err() != nil && err != nil {
			return context.Cause(ctx)
		} else if err != nil {
			s.hub.Trouble("a message goes back to the queue: " + err.Error())
			s.refused.Add(1)
			giveBack(t)
			continue
		}
		// A batch goes back whole, and its messages then come one by one. Those without an id would be stored twice.
		if len(a.records) > 1 && s.store.mayRefuseAny(a.records) {
			a.release()
			giveBack(t)
			continue
		}
		// Appending here keeps the order of the queue, and a full log holds back all that follow.
		appended := s.store.append(a.records)
		if appended.err != nil {
			s.settle(ctx, t, a, appended)
		} else {
			settling.Go(func() { s.settle(ctx, t, a, appended) })
		}
	}
}

func connect(ctx context.Context, sub *weida.Subscriber, url string) error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if err := sub.Subscribe(""); err != nil {
		return err
	}
	if err := sub.Connect(ctx, url); err != nil {
		return err
	}
	return sub.Grant("", allCredit)
}

// awaitLoss returns why a link was lost.
func awaitLoss(ctx context.Context, events *weida.Events) error {
	for {
		event, err := events.Next(ctx)
		if err != nil {
			return err
		}
		if lost, ok := event.(weida.Lost); ok {
			return lost.Err
		}
	}
}

// settle tells the queue that a delivery is stored. While the log fails, it keeps the delivery and tries again:
// giving it back would use up the attempts of good messages.
func (s *Source) settle(ctx context.Context, t *weida.IncomingTransfer, a arrival, appended *appending) {
	defer a.release()
	refused, err := appended.wait()
	for err != nil {
		s.hub.Trouble(err.Error())
		if !beat.Sleep(ctx, retryInterval) {
			return // the queue takes it back when the link ends
		}
		appended = s.store.append(appended.failed)
		refused, err = appended.wait() // only a message that comes alone can be refused
	}
	s.account(a, refused)
	if len(refused) > 0 {
		giveBack(t)
		return
	}
	t.Settle(a.bytes)
}

// giveBack returns a delivery to its queue.
func giveBack(t *weida.IncomingTransfer) {
	_ = t.Close() // it always returns nil
	if r := t.Reporter(); r != nil {
		r.Finish()
	}
}
