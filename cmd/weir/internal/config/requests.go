package config

import (
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab"
)

// ownTimeout returns for how long s waits for a response, and the name of that setting. A sink without one gives 0.
func (s *Sink) ownTimeout() (timeout time.Duration, name string) {
	options := s.byType[s.Type].Options
	if options == nil { // the type is invalid
		return 0, ""
	}
	for _, key := range []string{"timeout", "ack_timeout"} {
		if timeout, ok := setting.ValueOf[time.Duration](options, key); ok {
			return timeout, "sink." + s.Type + "." + key
		}
	}
	return 0, ""
}

// RequestTimeout returns the timeout that ends a request of s first, and the name of its setting.
func (c *Config) RequestTimeout(s *Sink) (timeout time.Duration, name string) {
	own, name := s.ownTimeout()
	ofDrain := c.DrainOf(s).SinkTimeout
	if own == 0 || ofDrain < own {
		return ofDrain, s.drainKey("sink_timeout")
	}
	return own, name
}

// timeoutHints reports a timeout of s that was raised in vain. No sink's default is over a minute.
func (c *Config) timeoutHints(s *Sink) []string {
	own, name := s.ownTimeout()
	first, firstName := c.RequestTimeout(s)
	if own <= time.Minute || first == own {
		return nil
	}
	return []string{fmt.Sprintf("%s is %s, but %s cancels a request after %s: remove the latter, or raise it",
		name, units.FormatDuration(own), firstName, units.FormatDuration(first))}
}

// ConcurrencySettings returns the settings that raise the least and the most concurrent requests of s. maximum is "" if
// none does.
func (c *Config) ConcurrencySettings(s *Sink) (floor, maximum string) {
	floor = s.drainKey("min_concurrency")
	batches := c.DrainOf(s).MaxInFlight
	switch {
	case s.Type == "http" && s.oneByOne():
		return floor, "sink.http.concurrency"
	case batches > 0 && batches < wab.MaxMarks:
		return floor, s.drainKey("max_in_flight")
	case s.Type == "otlp":
		return floor, "sink.otlp.concurrency"
	}
	return floor, ""
}
