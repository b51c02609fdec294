package daemon

import (
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// nameStuckKeys gives each outbox that has reached its limit the order key with the longest queue at one of its sinks.
func nameStuckKeys(st *admin.Status) {
	for _, source := range st.Sources {
		if source.Outbox == nil || source.Outbox.Limit == "" {
			continue
		}
		longest := 0
		for _, sink := range st.Sinks {
			getsSource := len(sink.Sources) == 0 || slices.Contains(sink.Sources, source.Name)
			if !getsSource || sink.OrderKeys == nil {
				continue
			}
			for _, queue := range sink.OrderKeys.Longest {
				if queue.Records > longest {
					longest = queue.Records
					source.Outbox.StuckKey = queue.Key
					source.Outbox.StuckSink = sink.Name
				}
			}
		}
	}
}
