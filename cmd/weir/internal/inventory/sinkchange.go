package inventory

import (
	"errors"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// SinkChange is the plan that a start would make for the sinks, with the queues that it would give them. It is for
// commands, which predict what the engine does.
type SinkChange struct {
	sinkplan.Plan
	// Successors has one for each sink of the plan.
	Successors []*account.Successor
	// Unread says why some cursors or segments could not be read. The prediction may then be wrong.
	Unread error

	config *config.Config
	data   vfs.FS
	codec  *segment.Codec
	queues map[string]*account.Stored // those that are open, by their names before the change
}

// PredictSinkChange changes nothing in the data directory. The caller must close the result.
func PredictSinkChange(data vfs.FS, cfg *config.Config, numbers config.Numbers, codec *segment.Codec) *SinkChange {
	stored, unread := sinkplan.Read(data)
	instance, _ := datadir.Instance(data) // a directory without one has no sinks to recognize
	var configured []sinkplan.Configured
	for _, s := range cfg.AllSinks() {
		configured = append(configured, sinkplan.Configured{
			Name: s.Name, IsOnly: cfg.CursorName(s) == config.LogCursor, Sources: cfg.SourcesFor(s, numbers),
			Target: s.TargetDigest(instance), OrderKey: cfg.DrainOf(s).OrderKey,
		})
	}
	inLog, unlisted := notPassed(data)
	c := &SinkChange{
		Plan: sinkplan.Make(stored, configured), Unread: errors.Join(unread, unlisted),
		config: cfg, data: data, codec: codec, queues: map[string]*account.Stored{},
	}
	for i, s := range c.Sinks {
		successor := account.NewSuccessor(s.Sources, cfg.DrainOf(cfg.AllSinks()[i]), s.Former, s.Gains, inLog)
		successor.Letters = lazyQueue{c, s.QueueName()}
		c.Successors = append(c.Successors, successor)
	}
	return c
}

// Close closes the queues that the prediction has read.
func (c *SinkChange) Close() {
	for _, queue := range c.queues {
		if queue != nil {
			queue.Close()
		}
	}
}

func (c *SinkChange) queue(name string) (*account.Stored, error) {
	if queue := c.queues[name]; queue != nil {
		return queue, nil
	}
	queue, err := OpenQueue(c.config.WAB.Dir, name, c.codec)
	c.queues[name] = queue
	return queue, err
}

// Rewound returns the sinks that a requeued letter of a removed sink is kept from.
func (c *SinkChange) Rewound(letter *deadletter.Letter) (sinks []string) {
	for i, successor := range c.Successors {
		if successor.WouldRewind(letter) {
			sinks = append(sinks, c.Sinks[i].Name)
		}
	}
	return sinks
}

// lazyQueue opens a sink's queue only if a letter must be looked up in it, which most checks never need.
type lazyQueue struct {
	change *SinkChange
	name   string
}

func (q lazyQueue) Has(id record.ID) bool {
	queue, wasTried := q.change.queues[q.name]
	if !wasTried {
		queue, _ = q.change.queue(q.name) // a sink that has not run has none
	}
	return queue != nil && queue.Has(id)
}
