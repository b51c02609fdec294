//go:build !nonats

package natssink

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/sinks/setup"
)

// recheckAfter is how long a connection relies on its check of a stream.
const recheckAfter = time.Minute

// checkStream returns an error if a stream of subject acks messages that it does not keep. If the
// stream cannot be looked up, the publish decides.
func (c *connection) checkStream(ctx context.Context, subject string, o *Options) error {
	at, known := c.checked.Load(subject)
	if o.AcceptLoss || c.mayLook.Err() != nil || known && time.Since(at.(time.Time)) < recheckAfter {
		return nil
	}
	limit := o.AckTimeout / 4 // a cluster without a leader does not answer, although its streams may work
	if known {
		limit = min(limit, lookupTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer context.AfterFunc(c.mayLook, cancel)()
	names := c.js.StreamNames(ctx, jetstream.WithStreamListSubject(subject))
	var found []string
	for name := range names.Name() {
		found = append(found, name)
	}
	for _, name := range found {
		stream, err := c.js.Stream(ctx, name)
		if err != nil {
			continue
		}
		if why := loses(stream.CachedInfo()); why != "" {
			return &setup.ConfigError{Section: section, Err: fmt.Errorf("subject: the stream %s %s, or set accept_loss",
				name, why)}
		}
	}
	if len(found) > 0 || names.Err() != nil {
		c.checked.Store(subject, time.Now())
	}
	return nil
}

// loses says how a stream loses acked messages and what to do about it, or returns "".
func loses(info *jetstream.StreamInfo) string {
	switch c := &info.Config; {
	case c.Storage == jetstream.MemoryStorage && c.Replicas <= 1:
		return "is only in the memory of one server: use file storage"
	case c.PersistMode == jetstream.AsyncPersistMode:
		return "acks before it writes: use the default persist mode"
	case c.Retention == jetstream.InterestPolicy && info.State.Consumers == 0:
		return "drops every message, because it has interest retention and no consumer: add one"
	}
	return ""
}
