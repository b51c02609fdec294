//go:build cluster

package cluster

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida/cluster/internal/engine"
)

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
				} else {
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

// reconcile makes a queue's stream match its resource.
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
	stream, err := n.engine.JS.Stream(ctx, q.Stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		stream, err = n.createLog(ctx, q)
	}
	if err != nil {
		return err
	}
	now := stream.CachedInfo()
	config := logConfig(q)
	// The replicas change separately, because that fails while there are too few nodes.
	if now.Config.MaxBytes != config.MaxBytes || now.Config.Placement != nil {
		unscaled := config
		unscaled.Replicas = now.Config.Replicas
		if _, err := n.engine.JS.UpdateStream(ctx, unscaled); err != nil {
			return err
		}
	}
	if now.Config.Replicas != config.Replicas {
		if _, err := n.engine.JS.UpdateStream(ctx, config); err != nil {
			return err
		}
	}
	return n.scaleBucket(ctx, q.Spec.Replicas)
}

// logConfig returns the configuration of a queue's stream. It has no size limit, because a full stream would
// accept neither settlements nor a new owner's fence. The owner enforces max_bytes, and compacts the log.
func logConfig(q Queue) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: q.Stream, Subjects: []string{q.Stream}, Storage: jetstream.FileStorage, Replicas: q.Spec.Replicas,
		Discard: jetstream.DiscardNew, MaxBytes: -1, MaxMsgSize: engine.MaxPayload, AllowDirect: true,
		Description: q.Spec.Path, Duplicates: time.Second,
	}
}

// createLog creates a queue's stream on nodes that have space for it.
func (n *Node) createLog(ctx context.Context, q Queue) (jetstream.Stream, error) {
	s := n.engine.Survey(ctx)
	placed := slices.DeleteFunc(n.Queues(), func(other Queue) bool { return !s.Group(other.Stream, 0, s).Found() })
	full, err := n.checkSpace(s, q, placed)
	if err != nil {
		return nil, err
	}
	config := logConfig(q)
	if len(full) > 0 {
		config.Placement = new(jetstream.Placement)
		for _, name := range full {
			config.Placement.Tags = append(config.Placement.Tags, "!"+hex.EncodeToString([]byte(name)))
		}
	}
	return n.engine.JS.CreateStream(ctx, config)
}

// scaleBucket gives the bucket at least as many replicas as a queue has. A new owner announces itself there, so a
// queue survives no more failures than the bucket does.
func (n *Node) scaleBucket(ctx context.Context, replicas int) error {
	if replicas <= defaultReplicas || n.kv == nil {
		return nil
	}
	bucket, err := n.engine.JS.Stream(ctx, "KV_"+bucketName)
	if err != nil {
		return err
	}
	config := bucket.CachedInfo().Config
	if config.Replicas >= replicas {
		return nil
	}
	config.Replicas = replicas
	_, err = n.engine.JS.UpdateStream(ctx, config)
	return err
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
