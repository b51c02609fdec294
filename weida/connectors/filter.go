package connectors

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-agent/weir/weida/connector"
)

// Notes keeps a short text for a connector across restarts.
type Notes interface {
	// Load returns what was saved last, or an empty text.
	Load(ctx context.Context) (string, error)
	Save(ctx context.Context, text string) error
}

// filterNote begins the note of a connector's subscription, and has the version of its format. The filter
// follows. A note that begins otherwise is ignored.
const filterNote = "weida filter 1\n"

// resubscriber is a connection to a server that keeps subscriptions and cannot list them, as in MQTT.
type resubscriber interface {
	// Replace makes Receive end the subscription to an earlier filter, and returns the current one.
	Replace(earlier string) (current string)
}

// replaceFilter tells remote what the connector has subscribed to before. The caller calls subscribed once
// the server has the new subscription alone.
func (c *Connector) replaceFilter(ctx context.Context, remote connector.Remote) (subscribed func(), err error) {
	r, ok := remote.(resubscriber)
	if !ok {
		return func() {}, nil
	}
	note, err := c.Notes.Load(ctx)
	if err != nil {
		return nil, fmt.Errorf("read the connector's earlier filter: %w", err)
	}
	earlier, known := strings.CutPrefix(note, filterNote)
	if !known {
		earlier = ""
	}
	current := r.Replace(earlier)
	return func() {
		if current == earlier {
			return
		}
		if err := c.Notes.Save(ctx, filterNote+current); err != nil {
			c.warn("cannot save a connector's filter; the next connection tries again", err)
		}
	}, nil
}
