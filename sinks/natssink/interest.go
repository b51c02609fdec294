//go:build !nonats

package natssink

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// consumerList begins the subject of a request for the consumers of a stream.
const consumerList = "$JS.API.CONSUMER.LIST."

// interest is the subjects that the consumers of a stream select. With interest retention, the stream acks a message
// on any other subject, and drops it.
type interest struct {
	literals  map[string]bool // there may be a consumer for each of many tenants
	wildcards []string
}

// interestOf returns nil if the stream keeps every subject, or if nothing proves otherwise.
func (c *connection) interestOf(ctx context.Context, stream jetstream.Stream) *interest {
	info := stream.CachedInfo()
	renamesSubjects := info.Config.SubjectTransform != nil
	if info.Config.Retention != jetstream.InterestPolicy || renamesSubjects || c.mayList.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.mayList, cancel)()
	found := &interest{literals: map[string]bool{}}
	listed := 0
	consumers := stream.ListConsumers(ctx)
	for consumer := range consumers.Info() {
		listed++
		found.add(&consumer.Config)
	}
	// A cluster leaves out the consumers that have no leader.
	if consumers.Err() != nil || listed < info.State.Consumers {
		return nil
	}
	return found
}

// addCopies adds the subjects that other streams of this account mirror or source from the named one. The consumer that
// serves such a copy keeps the messages, but servers may not list it.
func (c *connection) addCopies(ctx context.Context, to *interest, name string) {
	for other := range c.js.StreamNames(ctx).Name() {
		stream, err := c.js.Stream(ctx, other)
		if err != nil {
			continue
		}
		config := &stream.CachedInfo().Config
		for _, from := range append(config.Sources, config.Mirror) {
			if from == nil || from.Name != name {
				continue
			}
			copied := jetstream.ConsumerConfig{FilterSubject: from.FilterSubject}
			for _, transform := range from.SubjectTransforms {
				copied.FilterSubjects = append(copied.FilterSubjects, cmp.Or(transform.Source, ">"))
			}
			to.add(&copied)
		}
	}
}

func (in *interest) add(consumer *jetstream.ConsumerConfig) {
	filters := consumer.FilterSubjects
	if len(filters) == 0 {
		filters = []string{cmp.Or(consumer.FilterSubject, ">")}
	}
	for _, filter := range filters {
		if strings.ContainsAny(filter, "*>") {
			in.wildcards = append(in.wildcards, filter)
		} else {
			in.literals[filter] = true
		}
	}
}

func (in *interest) has(subject string) bool {
	return in.literals[subject] || matchesAny(in.wildcards, subject)
}

func matchesAny(filters []string, subject string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return matches(filter, subject) })
}

// matches reports whether a filter selects a subject. * stands for one token, and > for one or more.
func matches(filter, subject string) bool {
	hasMore := true
	for want := range strings.SplitSeq(filter, ".") {
		if !hasMore || want == ">" {
			return hasMore
		}
		var token string
		token, subject, hasMore = strings.Cut(subject, ".")
		if want != "*" && want != token {
			return false
		}
	}
	return !hasMore
}
