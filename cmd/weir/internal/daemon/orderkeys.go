package daemon

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/drain"
)

// describeKeys adds the state of the sink's order keys to its status. It returns drain.KeyStats.OldestMoving.
func (v *delivery) describeKeys(st *admin.SinkState, drained drain.Stats, spilled int, owner bool,
) (oldestMoving time.Time) {
	state := v.State()
	plan, tryingSince := state.Order, state.TryingSince
	if !plan.Keyed() {
		return tryingSince // an earlier key may have left spilled records
	}
	keys := v.KeyStats()
	st.Requeued.Deferred = max(st.Requeued.Deferred-spilled, 0)
	for _, name := range keys.Unmatched {
		st.UnmatchedFields = append(st.UnmatchedFields, name+" for order_key")
	}
	st.OrderKeys = &admin.OrderKeys{
		NeverOvertake: plan.FinalsBlockKeys(), Stuck: keys.Stuck,
		Waiting: max(keys.Waiting, keys.Waiting+keys.Moving-spilled),
	}
	for _, shard := range drained.Shards {
		st.OrderKeys.WithoutKey += shard.WithoutKey
		st.OrderKeys.UnqueuedDelaySeconds = longer(st.OrderKeys.UnqueuedDelaySeconds, shard.UnqueuedKeyDelay)
	}
	if keys.PausesOthers {
		st.Hints = append(st.Hints, "One order key keeps getting Retry-After, which pauses all keys. If the endpoint has "+
			`a quota for each key, set drain.retry_after_scope = "key", then run: weir reload`)
	}
	for _, q := range keys.Longest {
		if !owner {
			q.Key = ""
		}
		st.OrderKeys.Longest = append(st.OrderKeys.Longest, admin.KeyQueue{
			Key: q.Key, Shard: q.Shard, Records: q.Records, ID: q.First.String(), Stuck: q.Stuck,
			AgeSeconds: max(time.Since(q.Appended).Seconds(), 0),
		})
	}
	if !owner {
		return keys.OldestMoving
	}
	for _, k := range keys.Worst {
		stuck := admin.StuckKey{
			Key: k.Key, Shard: k.Shard, ID: k.ID.String(), State: "parked", Status: k.Status, Reason: k.Reason,
			Waiting: k.Waiting,
		}
		if k.Final {
			stuck.State = "final"
		}
		st.OrderKeys.Worst = append(st.OrderKeys.Worst, stuck)
	}
	return keys.OldestMoving
}

// describeSpillRoom names the limit that keeps busy keys from spilling, if one does. Otherwise it returns how much more
// disk space the spill can take, if there is one.
func describeSpillRoom(st *admin.SinkState, room int64, limit string) (fileBytes int64) {
	if st.OrderKeys == nil {
		return 0
	}
	if room == 0 {
		st.OrderKeys.SpillLimit = limit
	}
	if st.Spill == nil {
		return 0
	}
	if limit == admin.LimitOfDisk {
		return room
	}
	// The limit of the store charges a letter more than it takes on disk.
	return int64(float64(room) * float64(st.Spill.FileBytes) / float64(st.Spill.Bytes))
}

// keyChangeWarning returns a warning if a new order key lets records overtake those that wait now, or "".
func (v *delivery) keyChangeWarning(from, to string) string {
	waiting := v.Undelivered().ToSend()
	if from == "" || from == to || waiting == 0 {
		return ""
	}
	return fmt.Sprintf("order_key of sink %s has changed from %q while records wait (%d). They follow the new setting, "+
		"so records with the same old key can arrive out of order", v.Name, from, waiting)
}
