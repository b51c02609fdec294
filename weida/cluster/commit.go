//go:build cluster

package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida/cluster/internal/engine"
)

// errUnavailable means that the cluster gave no usable answer. A change may still have been committed.
var errUnavailable = errors.New("the cluster is unavailable")

// commitTimeout limits a commit, including the wait for this node to catch up.
const commitTimeout = 10 * time.Second

// commitLine lets a node's commits take turns. Concurrent ones would all conflict but one, and some would never win.
type commitLine struct {
	turn        chan struct{} // full during a commit
	lastSuccess time.Time     // guarded by turn
}

// run calls commit in its turn. The wait counts toward commitTimeout only while no commit succeeds, so a long line
// gets through a healthy cluster, and fails together in an outage.
func (l *commitLine) run(ctx context.Context, commit func(context.Context) error) error {
	waitingSince := time.Now()
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-ctx.Done():
		return unavailable(ctx.Err())
	}
	if l.lastSuccess.After(waitingSince) {
		waitingSince = l.lastSuccess
	}
	ctx, cancel := context.WithDeadline(ctx, waitingSince.Add(commitTimeout))
	defer cancel()
	if err := commit(ctx); err != nil {
		return err
	}
	l.lastSuccess = time.Now()
	return nil
}

// commit writes the resource that build returns, on condition that the bucket has not changed since
// this node read it, because build may depend on any part of it. After a conflict or a missing
// reply, commit calls build again, which may then see its own change. On success, the change is in
// this node's cache.
func (n *Node) commit(ctx context.Context, key string, build func() (any, error)) error {
	return n.commits.run(ctx, func(ctx context.Context) error { return n.commitInTurn(ctx, key, build) })
}

func (n *Node) commitInTurn(ctx context.Context, key string, build func() (any, error)) error {
	select {
	case <-n.loaded:
	case <-ctx.Done():
		return unavailable(ctx.Err())
	}
	for {
		seen := n.seen()
		resource, err := build()
		if err != nil {
			return err
		}
		call, done := context.WithTimeout(ctx, engine.CallTimeout)
		ack, err := n.engine.JS.Publish(call, bucketSubject+key, encode(resource),
			jetstream.WithExpectLastSequence(seen), jetstream.WithRetryAttempts(0))
		done()
		if err == nil {
			return n.awaitSeq(ctx, ack.Sequence)
		}
		if api, refused := errors.AsType[*jetstream.APIError](err); refused && !isWrongLast(api) {
			return unavailable(err)
		}
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			return unavailable(err)
		}
	}
}

// seen returns the sequence up to which this node has read the bucket.
func (n *Node) seen() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cache.seen
}

// awaitSeq waits until this node has read the bucket up to seq.
func (n *Node) awaitSeq(ctx context.Context, seq uint64) error {
	for {
		changed := n.changed.Next()
		if n.seen() >= seq {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return unavailable(ctx.Err())
		}
	}
}
