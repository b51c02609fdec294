package locate

import (
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// HasKey reports whether r has that order key at a sink, as the status shows it.
func (r *Record) HasKey(sink string, shard int, key string) bool {
	return key != "" && r.shard == shard && r.keys[sink] == key
}

func (s *search) keysOf(stored record.Record, shard int) map[string]string {
	if len(s.OrderKeys) == 0 || s.forFields(&stored) != nil {
		return nil
	}
	keys := map[string]string{}
	for sink, template := range s.OrderKeys {
		if value := field.NewReader("", "").Open(&stored, shard).Value(template, false); value.Value() != nil {
			keys[sink] = sinks.CleanReason(field.TextOf(value))
		}
	}
	return keys
}
