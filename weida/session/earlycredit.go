package session

import (
	"slices"

	"github.com/weir-agent/weir/weida/wire"
)

// keepCredit keeps a grant until its path has a queue. A consumer grants again only after a delivery, so without this
// grant it would wait forever. Beyond Limits.MaxSubscriptions, the oldest grant is dropped.
func (c *Conn) keepCredit(credit wire.Credit) {
	c.ns.subs.mu.Lock()
	defer c.ns.subs.mu.Unlock()
	i := slices.IndexFunc(c.earlyCredit, func(kept wire.Credit) bool { return kept.Subscription == credit.Subscription })
	switch {
	case i >= 0:
		c.earlyCredit[i].Limit = max(c.earlyCredit[i].Limit, credit.Limit)
	case len(c.earlyCredit) == c.Host.Options.Limits.MaxSubscriptions:
		c.earlyCredit = append(slices.Delete(c.earlyCredit, 0, 1), credit)
	default:
		c.earlyCredit = append(c.earlyCredit, credit)
		c.account.Charge(filterCost)
	}
}

// takeCredit removes the grant that was kept for a subscription, and returns its limit, or 0 if there is none.
func (c *Conn) takeCredit(path, filter string) (limit uint64) {
	c.ns.subs.mu.Lock()
	defer c.ns.subs.mu.Unlock()
	i := slices.IndexFunc(c.earlyCredit, func(kept wire.Credit) bool {
		return kept.Endpoint == path && kept.Filter == filter
	})
	if i < 0 {
		return 0
	}
	limit = c.earlyCredit[i].Limit
	c.earlyCredit = slices.Delete(c.earlyCredit, i, i+1)
	c.account.Charge(-filterCost)
	return limit
}
