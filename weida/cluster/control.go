//go:build cluster

package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida/cluster/compaction"
	"github.com/weir-agent/weir/weida/cluster/engine"
)

// errLongLog is temporary: the log shrinks as messages are settled.
var errLongLog = errors.New("cluster: the queue's log exceeds its new limit")

// control creates, updates and deletes streams to match the resources. It acts only on the engine's
// leader. Two nodes may briefly both act as leader, which is harmless because they make the same
// changes.
func (n *Node) control(ctx context.Context) {
	observed := map[string]uint64{} // last reconciled generation, by stream
	for {
		changed := n.changed.Next()
		if !n.engine.Server.JetStreamIsLeader() {
			clear(observed)
		} else {
			for _, q := range n.Queues() {
				if observed[q.Stream] == q.Generation {
					continue
				}
				err := n.reconcile(ctx, q)
				if err == nil {
					observed[q.Stream] = q.Generation
				} else if !errors.Is(err, errLongLog) {
					n.opts.Log.Warn("a queue cannot be set up yet", "queue", q.Spec.Path, "error", err)
					n.reportPending(ctx, q, err)
				}
			}
		}
		select {
		case <-changed:
		case <-time.After(controlInterval):
		case <-ctx.Done():
			return
		}
	}
}

// reconcile makes a queue's stream match its resource. errLongLog means that everything but the
// size limit was applied.
func (n *Node) reconcile(ctx context.Context, q Queue) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if q.Deleting {
		if err := n.engine.JS.DeleteStream(ctx, q.Stream); err != nil &&
			!errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		id := queueID(q.Spec.Path)
		if err := n.kv.Purge(ctx, statusPrefix+id); err != nil {
			return err
		}
		return n.kv.Purge(ctx, queuePrefix+id)
	}
	config := jetstream.StreamConfig{
		Name: q.Stream, Subjects: []string{q.Stream}, Storage: jetstream.FileStorage, Replicas: q.Spec.Replicas,
		Discard: jetstream.DiscardNew, MaxBytes: compaction.Limit(q.Spec.MaxBytes), MaxMsgSize: engine.MaxPayload,
		AllowDirect: true,
		Description: q.Spec.Path, Duplicates: time.Second,
	}
	// Keep the old limit for now: a full log accepts no settlements, so it could never shrink.
	var long error
	stream, err := n.engine.JS.Stream(ctx, q.Stream)
	if err == nil {
		now := stream.CachedInfo()
		if now.Config.MaxBytes > config.MaxBytes && now.State.Bytes+compaction.SlackBytes > uint64(config.MaxBytes) {
			config.MaxBytes, long = now.Config.MaxBytes, errLongLog
		}
	} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	if _, err := n.engine.JS.CreateOrUpdateStream(ctx, config); err != nil {
		return err
	}
	return long
}

// reportPending records in the status why a queue cannot be set up. It leaves the status of an
// owned queue to the owner.
func (n *Node) reportPending(ctx context.Context, q Queue, err error) {
	s := n.Status(q.Spec.Path)
	if s.Owner != "" || s.Reason == err.Error() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, engine.CallTimeout)
	defer cancel()
	if err := n.putStatus(ctx, queueID(q.Spec.Path), Status{Phase: Pending, Reason: err.Error()}); err != nil {
		n.opts.Log.Debug("a status could not be written", "queue", q.Spec.Path, "error", err)
	}
}
