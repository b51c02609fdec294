package config

import (
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks/httpsink"
)

// checkFreshFirst refuses fresh_first where it would break an order, and warns where it does less than expected.
func (c *Config) checkFreshFirst(l *setting.Loader, s *Sink) {
	o, name := c.DrainOf(s), s.drainKey("fresh_first")
	if !o.FreshFirst {
		return
	}
	refuse := func(why string) {
		l.Add(name, "cannot be used for sink %s, because %s: set fresh_first = false in its [sink.drain] section",
			s.Name, why)
	}
	warn := func(what string) { l.Warn(l.Origin(name), name, what) }
	switch {
	case c.Drain.Check() != nil: // [drain] has been checked as a whole
	case o.OrderKey != "":
		refuse("it would break the order of " + s.drainKey("order_key"))
	case o.NeverOvertake:
		refuse("it would break the order of " + s.drainKey("never_overtake"))
	case s.preset() == httpsink.PresetLoki:
		refuse("Loki refuses lines that are much older than the newest of their stream")
	case c.OrderSetting(s) != "":
		warn("has no effect on sink " + s.Name + " while " + c.OrderSetting(s) + " keeps its records in order")
	case s.Type == "s3", s.Type == "clickhouse", s.preset() == httpsink.PresetClickHouse:
		warn("lets a crash resend new records in another batch, which sink " + s.Name + " then stores twice: " +
			"deduplicate by record id when you read")
	}
}
