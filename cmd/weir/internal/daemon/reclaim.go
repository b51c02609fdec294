package daemon

import (
	"context"
	"hash/fnv"
	"io"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/wab/quarantine"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// reclaimShare keeps rereading the quarantine from taking more than 1/reclaimShare of the time.
const reclaimShare = 10

// reclaimer delivers the quarantined records that have become readable.
type reclaimer struct {
	loggers
	storage  *storage
	sinks    *sinkSet
	keyStore *keyStore

	quarantined quarantineCache
}

// tend delivers skipped records that have become readable, and moves dead letters to the newest key,
// until ctx is done. It does so at the start and after a reload, and rereads the quarantine whenever
// that has changed.
func (rc *reclaimer) tend(ctx context.Context) {
	seen, asked := uint64(0), true
	for ctx.Err() == nil {
		begun := time.Now()
		if asked {
			rc.keyStore.reencryptLetters(ctx)
		}
		files, _ := rc.storage.data.ReadDir(quarantine.Dir) // Reclaim reports the error
		if now := fingerprint(files); asked || now != seen {
			seen = now
			rc.reclaim(ctx)
			rc.quarantined.reread.Store(true)
		}
		select {
		case <-rc.keyStore.reloaded:
			asked = true
		case <-time.After(beat.Delay(min(reclaimShare*time.Since(begun), time.Minute))):
			asked = false
		case <-ctx.Done():
		}
	}
}

// fingerprint returns a hash of the files' names.
func fingerprint(files []vfs.Entry) uint64 {
	h := fnv.New64a()
	for _, f := range files {
		io.WriteString(h, f.Name+"/")
	}
	return h.Sum64()
}

// reclaim delivers the records that were skipped as unreadable and can be read now.
func (rc *reclaimer) reclaim(ctx context.Context) {
	n, err := quarantine.Reclaim(rc.storage.data, rc.storage.codec, func(shard int, records []record.Record) error {
		for _, v := range rc.sinks.deliveries {
			if err := v.awaitFreePositions(ctx, records); err != nil {
				return err
			}
		}
		letters := make([]deadletter.Letter, len(records))
		for i, r := range records {
			letters[i] = deadletter.Letter{
				Record: r, Shard: shard, Reason: "its segment was temporarily unreadable", Died: time.Now(),
			}
		}
		if err := rc.sinks.requeue(ctx, letters); err != nil {
			return err
		}
		for _, v := range rc.sinks.deliveries {
			v.account.Reclaimed(records)
		}
		return nil
	})
	if n > 0 {
		rc.log.Info("requeued records that were previously unreadable", "records", n)
	}
	if err != nil && ctx.Err() == nil {
		rc.log.Warn("some quarantined segments are unreadable; will retry at the next reload or start", "error", err)
	}
}

// awaitFreePositions waits until a sink with an order key has finished the records that have the same positions as
// these. Its drain would take each pair for two copies of one record, and have them wait for each other.
func (v *delivery) awaitFreePositions(ctx context.Context, records []record.Record) error {
	for v.account.SharesPositions(records) {
		v.mu.Lock()
		keyed := v.order.Keyed() // a reload may change it
		v.mu.Unlock()
		if !keyed {
			break
		}
		if !beat.Sleep(ctx, retryInterval) {
			return ctx.Err()
		}
	}
	return nil
}
