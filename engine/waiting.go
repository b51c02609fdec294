package engine

import (
	"github.com/weir-agent/weir/engine/account"
)

// FollowWaiting lets a caller read the records that a sink has yet to get, in order to keep copies of them elsewhere.
// It leaves out the records of tracked sources, whose originals are elsewhere already. The result may be used until
// the engine is closed, also after Run has returned.
func (e *Engine) FollowWaiting(d *Delivery) *account.Waiting {
	return d.account.NewWaiting(e.IsTracked)
}
