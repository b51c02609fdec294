package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/kafkasink"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab/record"
)

// orderKeyOf returns the order key of s, which has no fields if there is none.
func (c *Config) orderKeyOf(s *Sink) field.Template {
	key, _ := field.Parse(c.DrainOf(s).OrderKey) // checkOrderKey reports the error
	return key
}

// OrderKeys returns the order key of each sink that has one, by the sink's name.
func (c *Config) OrderKeys() map[string]field.Template {
	keys := map[string]field.Template{}
	for _, s := range c.AllSinks() {
		if key := c.orderKeyOf(s); key.HasFields() {
			keys[s.Name] = key
		}
	}
	return keys
}

// orderKeyMissesDetails is like Sink.missesDetails, for the order key of s.
func (c *Config) orderKeyMissesDetails(s *Sink, in *Source) bool {
	key := c.orderKeyOf(s)
	return key.Names("file") || in.file().Container && key.NeedsDetails()
}

// MissingInOrderKey returns the fields of the order key of s that a pushed record lacks.
func (c *Config) MissingInOrderKey(s *Sink, r *record.Record) []string {
	pushed := *r
	pushed.Origin = &record.Origin{Source: "socket"}
	fields := field.NewReader("", "")
	fields.Open(&pushed, 0).Value(c.orderKeyOf(s), false)
	return fields.Unmatched(1)
}

// checkOrderKey refuses an order key that s cannot keep, and warns if the log does not keep it.
func (c *Config) checkOrderKey(l *setting.Loader, s *Sink) {
	key, name := c.DrainOf(s).OrderKey, s.drainKey("order_key")
	if key == "" {
		return
	}
	if err := (drain.Options{OrderKey: key}).Check(); err != nil {
		// [drain] has been checked as a whole.
		l.If(name != "drain.order_key", name, "%s", strings.TrimPrefix(err.Error(), "drain.order_key: "))
		return
	}
	if why := s.cannotKeepOrder(key); why != "" {
		remedy := "remove it"
		if name == "drain.order_key" {
			remedy = "remove it, or move it to the [sink.drain] section of the sinks that need it"
		}
		l.Add(name, "sink %s cannot keep this order, because %s. Otherwise %s", s.Name, why, remedy)
	}
	if c.WAB.Shards > 1 {
		l.Warn(l.Origin(name), name, fmt.Sprintf("keeps the order only within a shard, and wab.shards is %d, so the "+
			"records of a key that come over different connections can arrive out of order: set wab.shards = 1",
			c.WAB.Shards))
	}
}

// cannotKeepOrder returns why the destination would lose the order of a key, and what to do instead. It returns ""
// if the order is kept.
func (s *Sink) cannotKeepOrder(key string) string {
	const sortByTime = ": sort by a time in the record when you read"
	kafka, isKafka := s.byType[s.Type].Options.(*kafkasink.Options)
	switch {
	case s.Type == "s3":
		return "objects have no order" + sortByTime
	case s.Type == "clickhouse", s.preset() == httpsink.PresetClickHouse:
		return "ClickHouse sorts rows by the table's key, and recognizes a resent batch only if it is unchanged" + sortByTime
	case s.Type == "otlp", s.preset() == httpsink.PresetOTLP:
		return "an OTLP request has many items: metrics are ordered without this setting"
	case s.preset() == httpsink.PresetLoki:
		return "the preset loki orders lines by its own rules: it needs no setting for that"
	case isKafka && kafka.Key != key:
		return fmt.Sprintf("Kafka keeps the order only within a partition: set sink.kafka.key = %q too", key)
	}
	return ""
}

// orderKeySurprises returns what the order key of s needs from other settings or machines.
func (c *Config) orderKeySurprises(s *Sink) (all []string) {
	key, name := c.DrainOf(s).OrderKey, s.drainKey("order_key")
	if key == "" {
		return nil
	}
	weida, isWeida := s.byType[s.Type].Options.(*weidasink.Options)
	switch {
	case isWeida && weida.SpreadOrdered && strings.Contains(weida.URL, ","):
		all = append(all, name+" keeps no order across the hubs, because sink.weida.spread_ordered is set")
	case isWeida:
		all = append(all, fmt.Sprintf("%s keeps the order only as far as the hub or broker. A hub delivers out of "+
			"order unless it has order_key = %q and one shard; a queue needs one consumer with max_unsettled = 1", name, key))
	}
	isHub := slices.ContainsFunc(c.AllSources(), func(in Source) bool {
		return in.Type == intake.Weida && s.selects(in.Name)
	})
	if isHub {
		all = append(all, fmt.Sprintf("%s keeps the order in which this hub stores records. An edge can send them out "+
			"of order unless it has order_key = %q too, and different edges have no common order", name, key))
	}
	o, isHTTP := s.byType[s.Type].Options.(*httpsink.Options)
	oneAtATime := isHTTP && o.Format == httpsink.FormatRequest && o.Concurrency == 0
	if oneAtATime && !isHub {
		all = append(all, fmt.Sprintf("the format request sends one request at a time, even with %s: set "+
			"sink.http.concurrency, such as 64, to send different keys in parallel", name))
	}
	return all
}
