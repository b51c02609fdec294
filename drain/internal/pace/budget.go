package pace

// budget is the retry budget: a token bucket that accepted requests fill and failures drain. A retry or a
// probe may skip the Backoff only if the budget has paid for the failure before it. The zero value is full.
type budget struct{ spent int }

const (
	// earned is the tokens for an accepted request.
	earned = 32
	// budgetTokens is how many tokens can be saved up.
	budgetTokens = 4 * earned
	// probeReserve is kept for probes, so that retries cannot starve the search for a good record.
	probeReserve = earned
)

// price returns the tokens that a failure costs. An accepted request pays for one 429, two 503s, eight
// errors, or the failures that it takes to find a bad record in a batch.
func price(f Failure) int {
	switch f {
	case Throttled:
		return earned
	case Unavailable:
		return earned / 2
	case BadRecord:
		return 1
	}
	return earned / 8
}

func (b *budget) earn(accepted int) { b.spent = max(b.spent-accepted*earned, 0) }

// spend takes tokens, and reports whether there were enough. reserve is how many it may overdraw.
func (b *budget) spend(tokens, reserve int) bool {
	if b.spent+tokens > budgetTokens+reserve {
		return false
	}
	b.spent += tokens
	return true
}

// AllowRetry charges a failure to the retry budget, and reports whether its retry may skip the Backoff.
func (p *Pace) AllowRetry(stream int, f Failure) bool {
	s := p.stream(stream)
	return s.budget.spend(price(f), 0) && !s.throttle.streak.long()
}

// AllowProbe charges a failed probe to the retry budget, and reports whether another may follow at once.
// Where a low quota is known, it explains the failure, and further probes would only use it up.
func (p *Pace) AllowProbe(stream int) bool {
	return p.stream(stream).budget.spend(price(BadRecord), probeReserve) && !p.HasLowQuota(stream)
}

// AllowRetryWithin is like AllowRetry for a request that the sink would repeat within the call t. Such a
// request waits for no limit.
func (p *Pace) AllowRetryWithin(t *Permit) bool {
	rates := p.limits.Rates
	limited := rates.Requests > 0 || rates.Bytes > 0 || p.HasLowQuota(t.lane.Stream)
	return !limited && p.AllowRetry(t.lane.Stream, Error)
}
