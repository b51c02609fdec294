package config

// Hints returns the settings of s that are valid, but probably lose or misdirect records. The check, the log output
// and the status show them. Like surprises, they fail neither config check --strict nor status --check.
func (c *Config) Hints(s *Sink) (all []string) {
	all = append(c.freshFirstHints(s), c.timeoutHints(s)...)
	all = append(all, c.handoffHints(s)...)
	all = append(all, s.givenURL().Warnings...)
	if drain := c.DrainOf(s); drain.TryOnArrival && (drain.OrderKey == "" || !s.oneByOne()) {
		all = append(all, s.drainKey("try_on_arrival")+" has no effect: it needs order_key, and an HTTP sink with the "+
			"format raw or request")
	}
	if s.Type != "http" {
		return all
	}
	return append(all, c.webhookHints(s)...)
}
