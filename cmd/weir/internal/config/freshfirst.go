package config

import (
	"github.com/weir-agent/weir/cmd/weir/internal/intake"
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
	switch {
	case c.Drain.Check() != nil: // [drain] has been checked as a whole
	case o.OrderKey != "":
		refuse("it would break the order of " + s.drainKey("order_key"))
	case o.NeverOvertake:
		refuse("it would break the order of " + s.drainKey("never_overtake"))
	case s.preset() == httpsink.PresetLoki:
		refuse("Loki refuses lines that are much older than the newest of their stream")
	case c.OrderSetting(s) != "":
		l.Warn(l.Origin(name), name, "has no effect on sink "+s.Name+" while "+c.OrderSetting(s)+
			" keeps its records in order")
	case s.Type == "s3", s.Type == "clickhouse", s.preset() == httpsink.PresetClickHouse:
		l.Warn(l.Origin(name), name, "lets a crash resend new records in another batch, which sink "+s.Name+
			" then stores twice: deduplicate by record id when you read")
	}
}

// freshFirstHints returns the ways in which fresh_first can harm or disappoint a sink.
func (c *Config) freshFirstHints(s *Sink) (all []string) {
	hasEffect := c.DrainOf(s).FreshFirst && c.OrderSetting(s) == ""
	if !hasEffect {
		return nil
	}
	name := s.drainKey("fresh_first")
	const remedy = ": allow for up to four times the outage, or turn fresh_first off"
	if c.DrainOf(s).MaxAge > 0 {
		all = append(all, name+" makes the backlog wait longer, so "+s.drainKey("max_age")+
			" can drop records after the endpoint has recovered"+remedy)
	}
	if s.WhenFull == SkipOldest {
		all = append(all, name+" lets the backlog grow after the endpoint has recovered, so "+
			"skip_oldest can discard records"+remedy)
	}
	if c.mixesMetricsWithOthers(s) {
		all = append(all, name+" ends once about 500 OTLP metrics requests lie among the new records, "+
			`because metrics keep their order: give them their own sink with paths = ["/v1/metrics"]`)
	}
	return all
}

// mixesMetricsWithOthers reports whether a sink keeps metrics in order, and may get them beside other records.
func (c *Config) mixesMetricsWithOthers(s *Sink) bool {
	var metrics, others bool
	for _, in := range c.AllSources() {
		if in.Type == intake.OTLP {
			metrics = metrics || c.gets(s, &in, "/v1/metrics")
			others = others || c.gets(s, &in, "/v1/logs") || c.gets(s, &in, "/v1/traces")
		}
	}
	return metrics && others && s.keepsRequests()
}
