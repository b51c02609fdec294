//go:build cluster

package cluster

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/replication"
)

const (
	bucketName    = "weida"
	bucketSubject = "$KV." + bucketName + "."
	// bucketBytes limits the bucket's size. It is ample for maxQueues.
	bucketBytes = 64 << 20

	queuePrefix     = "queue."
	connectorPrefix = "connector."
	statusPrefix    = "status."
	notesPrefix     = "notes."
	nodePrefix      = "node."
	idKey           = "id"

	defaultMaxBytes = 64 << 20
	defaultReplicas = 3
	// defaultMaxUnsettled is the default of broker.Config.MaxUnsettled for every consumer but a hub.
	defaultMaxUnsettled = 256
	// maxQueues bounds the queues of a cluster.
	maxQueues = 1000
)

// Errors returned when changing queues and connectors.
var (
	ErrExists   = errors.New("it already exists")
	ErrNotFound = errors.New("not found")
	ErrSpec     = errors.New("invalid request")
)

// Spec is the desired configuration of a queue.
type Spec struct {
	Path         string   `json:"path"`
	Replicas     int      `json:"replicas"`
	MaxBytes     int64    `json:"max_bytes"`
	MaxUnsettled int      `json:"max_unsettled,omitempty"`
	MaxAttempts  int      `json:"max_attempts,omitempty"`
	DeadLetter   string   `json:"dead_letter,omitempty"`
	KnownIDs     int      `json:"known_ids,omitempty"`
	Publish      []string `json:"publish,omitempty"`
	Consume      []string `json:"consume,omitempty"`
	// These are durations such as "30s", with the meanings of broker.Config. An empty RetryDelay is a second.
	RetryDelay    string `json:"retry_delay,omitempty"`
	MaxRetryDelay string `json:"max_retry_delay,omitempty"`
	SettleTimeout string `json:"settle_timeout,omitempty"`
}

// config returns the configuration for the queue's owner.
func (s *Spec) config() (broker.Config, error) {
	var errs []error
	parse := func(key, text string, least time.Duration) time.Duration {
		d, err := time.ParseDuration(text)
		if err != nil || d < least {
			errs = append(errs, fmt.Errorf("%s is %q; it must be a time like 30s, and at least %v", key, text, least))
		}
		return d
	}
	c := broker.Config{
		Bytes: int(s.MaxBytes), MaxUnsettled: s.MaxUnsettled, MaxAttempts: uint64(s.MaxAttempts), Window: s.KnownIDs,
		RetryDelay:    parse("retry_delay", cmp.Or(s.RetryDelay, "1s"), time.Millisecond),
		MaxRetryDelay: parse("max_retry_delay", cmp.Or(s.MaxRetryDelay, "1m"), time.Millisecond),
		SettleTimeout: parse("settle_timeout", cmp.Or(s.SettleTimeout, "0"), 0),
	}
	return c, errors.Join(errs...)
}

// Queue is the resource of a queue.
type Queue struct {
	// Generation starts at 1 and increases with each change.
	Generation uint64 `json:"generation"`
	// Stream is the name of the log. A queue recreated at the same path gets a new stream, so that
	// owners of the old queue cannot write to it.
	Stream string `json:"stream"`
	// Deleting marks the queue for deletion. The log is deleted first, then the resource.
	Deleting bool `json:"deleting,omitempty"`
	Spec     Spec `json:"spec"`
}

// The phases of a queue.
const (
	Pending  = "pending"  // it has no owner yet, or its log cannot be created
	Ready    = "ready"    // its owner serves it
	Degraded = "degraded" // its owner cannot serve it
	Deleting = "deleting"
)

// Status is the state of a queue or connector.
type Status struct {
	ObservedGeneration uint64 `json:"observed_generation"`
	Phase              string `json:"phase"`
	Owner              string `json:"owner,omitempty"`
	// Term is the sequence of the owner's fence. A status never replaces one of a later term.
	Term   uint64 `json:"term,omitempty"`
	Reason string `json:"reason,omitempty"`
}

// Resource is a queue with its status.
type Resource struct {
	Queue  Queue  `json:"queue"`
	Status Status `json:"status"`
}

// Ready reports whether the queue is being served with its current spec.
func (r *Resource) Ready() bool {
	return r.Status.Phase == Ready && r.Status.ObservedGeneration == r.Queue.Generation && !r.Queue.Deleting
}

// State returns a human-readable status.
func (r *Resource) State() string {
	switch s := r.Status; {
	case r.Queue.Deleting:
		return Deleting
	case r.Ready():
		return Ready + " on " + s.Owner
	case s.Phase == Ready:
		return Pending + ": the change has not been applied yet"
	case s.Reason != "":
		return s.Phase + ": " + s.Reason
	default:
		return s.Phase
	}
}

// Member is a node.
type Member struct {
	Name        string            `json:"name"`
	Fingerprint weida.Fingerprint `json:"fingerprint"`
	// Peer is the address for other nodes, and Clients are the addresses for producers and
	// consumers.
	Peer    string   `json:"peer"`
	Clients []string `json:"clients"`
	// Draining means that the node hands over its queues and owns none until it restarts.
	Draining bool `json:"draining,omitempty"`
	// MaxStore is the node's space for logs in bytes, or 0 if it has not published it.
	MaxStore int64 `json:"max_store,omitempty"`
	// State is "in service", "catching up", "drained", "no quorum" or "unreachable". Only the admin API sets it.
	State string `json:"state,omitempty"`
}

func queueID(path string) string {
	digest := sha256.Sum256([]byte(path))
	return hex.EncodeToString(digest[:16])
}

// normalize applies the defaults and validates the spec.
func (s *Spec) normalize() error {
	if s.Replicas == 0 {
		s.Replicas = defaultReplicas
	}
	if s.MaxBytes == 0 {
		s.MaxBytes = defaultMaxBytes
	}
	invalid := func(format string, v ...any) error {
		return fmt.Errorf("queue %s: %w: %s", s.Path, ErrSpec, fmt.Sprintf(format, v...))
	}
	if err := weida.CheckPath(s.Path); err != nil {
		return fmt.Errorf("%w: %w: use a path such as \"/orders\"", ErrSpec, err)
	}
	switch {
	case strings.HasPrefix(s.Path, reservedPath):
		return invalid("paths that begin with %s are reserved", reservedPath)
	case s.Replicas != 3 && s.Replicas != 5:
		return invalid("replicas is %d; it must be 3 or 5, so that a majority survives losing a machine",
			s.Replicas)
	case s.MaxBytes < 4096 || s.MaxBytes > 1<<40:
		return invalid("max_bytes must be between 4 KiB and 1 TiB")
	case s.MaxUnsettled < 0 || s.MaxAttempts < 0 || s.KnownIDs < -1:
		return invalid("max_unsettled and max_attempts must not be negative, and known_ids must be at least -1")
	case (s.MaxAttempts > 0) != (s.DeadLetter != ""):
		return invalid("max_attempts and dead_letter must be set together")
	case s.DeadLetter == s.Path:
		return invalid("dead_letter must be another queue")
	}
	if _, err := s.config(); err != nil {
		return invalid("%v", err)
	}
	return nil
}

// Create declares a queue. It fails with ErrSpec, or with ErrExists if the queue exists with other settings.
func (n *Node) Create(ctx context.Context, spec Spec) error {
	err := n.add(ctx, Queue{Generation: 1, Stream: "Q" + randomName(), Spec: spec})
	now := n.queue(spec.Path)
	if !errors.Is(err, ErrExists) || now == nil {
		return err
	}
	if now.Deleting {
		return fmt.Errorf("%w, and is being deleted: try again", err)
	}
	if invalid := spec.normalize(); invalid != nil {
		return fmt.Errorf("%w, and these settings are invalid: %v", err, invalid)
	}
	if keys := differences(now.Spec, spec); len(keys) > 0 {
		return fmt.Errorf("%w with other settings (%s): change it with weida queue set", err, strings.Join(keys, ", "))
	}
	return nil
}

// differences returns the keys for which two valid specs mean different things.
func differences(a, b Spec) (keys []string) {
	configA, _ := a.config()
	configB, _ := b.config()
	sameSet := func(a, b []string) bool {
		set := func(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
		return slices.Equal(set(a), set(b))
	}
	for key, same := range map[string]bool{
		"replicas":        a.Replicas == b.Replicas,
		"max_bytes":       a.MaxBytes == b.MaxBytes,
		"max_unsettled":   cmp.Or(a.MaxUnsettled, defaultMaxUnsettled) == cmp.Or(b.MaxUnsettled, defaultMaxUnsettled),
		"max_attempts":    a.MaxAttempts == b.MaxAttempts,
		"dead_letter":     a.DeadLetter == b.DeadLetter,
		"known_ids":       cmp.Or(a.KnownIDs, broker.DefaultWindow) == cmp.Or(b.KnownIDs, broker.DefaultWindow),
		"publish":         sameSet(a.Publish, b.Publish),
		"consume":         sameSet(a.Consume, b.Consume),
		"retry_delay":     configA.RetryDelay == configB.RetryDelay,
		"max_retry_delay": configA.MaxRetryDelay == configB.MaxRetryDelay,
		"settle_timeout":  configA.SettleTimeout == configB.SettleTimeout,
	} {
		if !same {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

func (n *Node) add(ctx context.Context, q Queue) error {
	survey := n.engine.Survey(ctx)
	return n.commit(ctx, queuePrefix+queueID(q.Spec.Path), func() (any, error) {
		if now := n.queue(q.Spec.Path); now != nil {
			if now.Stream == q.Stream { // only the reply to the last attempt was lost
				return now, nil
			}
			return nil, fmt.Errorf("queue %s: %w", q.Spec.Path, ErrExists)
		}
		if len(n.Queues()) >= maxQueues {
			return nil, fmt.Errorf("%w: the cluster has reached its limit of %d queues", ErrSpec, maxQueues)
		}
		if err := n.check(&q.Spec); err != nil {
			return nil, err
		}
		return &q, n.checkCapacity(survey, q)
	})
}

func (n *Node) check(spec *Spec) error {
	if err := spec.normalize(); err != nil {
		return err
	}
	if _, _, err := n.opts.Rights(spec.Publish, spec.Consume); err != nil {
		return fmt.Errorf("queue %s: %w: %w", spec.Path, ErrSpec, err)
	}
	if spec.DeadLetter == "" {
		return nil
	}
	to := n.queue(spec.DeadLetter)
	if to == nil || to.Deleting {
		return fmt.Errorf("queue %s: %w: dead_letter %s does not exist; create it first", spec.Path, ErrSpec,
			spec.DeadLetter)
	}
	for hops := 0; to != nil && hops < maxQueues; hops++ {
		if to.Spec.DeadLetter == spec.Path {
			return fmt.Errorf("queue %s: %w: dead_letter would form a cycle with %s", spec.Path, ErrSpec, to.Spec.Path)
		}
		to = n.queue(to.Spec.DeadLetter)
	}
	return nil
}

// Set changes the spec of a queue, except for its path.
func (n *Node) Set(ctx context.Context, path string, change func(*Spec) error) error {
	survey := n.engine.Survey(ctx)
	return n.update(ctx, path, func(q *Queue) error {
		if q.Deleting {
			return fmt.Errorf("queue %s: %w: it is being deleted", path, ErrNotFound)
		}
		before := q.Spec
		if err := change(&q.Spec); err != nil {
			return fmt.Errorf("queue %s: %w: %w", path, ErrSpec, err)
		}
		q.Spec.Path = path
		if err := n.check(&q.Spec); err != nil {
			return err
		}
		if q.Spec.MaxBytes <= before.MaxBytes && q.Spec.Replicas <= before.Replicas {
			return nil
		}
		return n.checkCapacity(survey, *q)
	})
}

// Delete deletes a queue and its messages. It fails with ErrExists if a new queue takes the path meanwhile.
func (n *Node) Delete(ctx context.Context, path string) error {
	var stream string // of the queue that the first attempt has found, and may have deleted
	err := n.update(ctx, path, func(q *Queue) error {
		if stream = cmp.Or(stream, q.Stream); stream != q.Stream {
			return fmt.Errorf("queue %s was deleted, but %w again: repeat this to delete the new one too", path, ErrExists)
		}
		for _, other := range n.Queues() {
			if other.Spec.DeadLetter == path && !other.Deleting {
				return fmt.Errorf("queue %s: %w: it receives the dead letters of %s", path, ErrSpec, other.Spec.Path)
			}
		}
		for _, c := range n.connectors() {
			if c.Spec.Queue == path {
				return fmt.Errorf("queue %s: %w: connector %s uses it", path, ErrSpec, c.Spec.Name)
			}
		}
		q.Deleting = true
		return nil
	})
	if stream != "" && errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

func (n *Node) update(ctx context.Context, path string, change func(*Queue) error) error {
	return n.commit(ctx, queuePrefix+queueID(path), func() (any, error) {
		now := n.queue(path)
		if now == nil {
			return nil, fmt.Errorf("queue %s: %w", path, ErrNotFound)
		}
		var q Queue // deep copy of the cached resource
		if err := json.Unmarshal(encode(now), &q); err != nil {
			return nil, err
		}
		q.Generation++
		return &q, change(&q)
	})
}

// Drain asks a node to hand over its queues. Like Remove, it does not check that the queues keep a majority.
func (n *Node) Drain(ctx context.Context, name string) error {
	m, exists := n.member(name)
	if !exists {
		return n.noSuchNode(name)
	}
	m.Draining = true
	return n.commit(ctx, nodePrefix+name, func() (any, error) { return m, nil })
}

// noSuchNode returns the error for a name that is not in this node's list, which it may not have read yet.
func (n *Node) noSuchNode(name string) error {
	select {
	case <-n.loaded:
		return fmt.Errorf("%w: there is no node %s", ErrNotFound, name)
	default:
		return unavailable(errors.New("this node has not read the list of nodes yet"))
	}
}

// electionTimeout allows a Raft group several attempts to elect a leader.
const electionTimeout = 30 * time.Second

// Remove removes a permanently lost node, so that its replicas move to other nodes. It refuses a
// running node, which would rejoin immediately with stale data.
func (n *Node) Remove(ctx context.Context, name string) error {
	if name == n.opts.Node {
		return errors.New("a node cannot remove itself: stop it and run the command on another node")
	}
	running, err := n.engine.Runs(ctx, name)
	if err != nil {
		return unavailable(err)
	}
	if running {
		return fmt.Errorf("%s is running and would rejoin: stop it first", name)
	}
	err = n.engine.RemoveServer(ctx, name)
	_, listed := n.member(name)
	if !listed && errors.Is(err, replication.ErrNotMember) {
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	}
	interrupted := errors.Is(err, replication.ErrNotMember) // an earlier removal got only this far
	if err != nil && !interrupted {
		return err
	}
	n.awaitRemoval(ctx, name)
	ctx, cancel := context.WithTimeout(ctx, electionTimeout) // the lost node may have led the bucket
	defer cancel()
	return unavailable(retry(ctx, func(call context.Context) error { return n.kv.Purge(call, nodePrefix+name) }))
}

// putStatus writes the status of a resource, unless there is one of a later term or generation.
func (n *Node) putStatus(ctx context.Context, id string, s Status) error {
	key := statusPrefix + id
	entry, err := n.kv.Get(ctx, key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		_, err = n.kv.Create(ctx, key, encode(s))
		return err
	}
	if err != nil {
		return err
	}
	var now Status
	if json.Unmarshal(entry.Value(), &now) == nil {
		laterGeneration := now.Term == s.Term && now.ObservedGeneration > s.ObservedGeneration
		if now.Term > s.Term || laterGeneration {
			return nil
		}
	}
	_, err = n.kv.Update(ctx, key, encode(s), entry.Revision())
	return err
}

// unavailable adds a troubleshooting hint to an error from the bucket.
func unavailable(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w (are more than half of the nodes up and connected?)", errUnavailable, err)
}

// encode returns a resource as JSON, which cannot fail.
func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// applyLocked applies one change of the bucket to the cache. The caller holds Node.mu.
func (k *bucketCache) applyLocked(key string, value []byte) error {
	if key == idKey {
		return json.Unmarshal(value, &k.id)
	}
	tryPrefix := func(prefix string, apply func(id string) error) (bool, error) {
		id, ok := strings.CutPrefix(key, prefix)
		if !ok {
			return false, nil
		}
		return true, apply(id)
	}
	if ok, err := tryPrefix(queuePrefix, func(id string) error { return put(k.queues, id, value) }); ok {
		return err
	}
	if ok, err := tryPrefix(statusPrefix, func(id string) error { return put(k.status, id, value) }); ok {
		return err
	}
	if ok, err := tryPrefix(connectorPrefix, func(id string) error { return put(k.connectors, id, value) }); ok {
		return err
	}
	_, err := tryPrefix(nodePrefix, func(id string) error { return put(k.members, id, value) })
	return err
}

// put decodes value into m[id], or deletes the entry if value is nil.
func put[T any](m map[string]T, id string, value []byte) error {
	if value == nil {
		delete(m, id)
		return nil
	}
	var v T
	if err := json.Unmarshal(value, &v); err != nil {
		return err
	}
	m[id] = v
	return nil
}
