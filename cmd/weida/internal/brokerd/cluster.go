//go:build cluster

package brokerd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/system/durabledir"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/cluster"
	"github.com/weir-agent/weir/weida/deadlink"
)

// clusterSupport reports whether this binary was built with -tags cluster.
const clusterSupport = true

// node is a broker that runs as part of a cluster.
type node struct {
	config Config
	log    *slog.Logger
	node   *cluster.Node
	admin  admin
}

// rejoinDelay is how long a node waits to rejoin after leaving the cluster, for example because its
// disk is full.
const rejoinDelay = 5 * time.Second

// runNode is Run for a cluster node. Once ready, it writes its base addresses to out; clients
// append a queue's path to them. While its disk is full, the cluster continues without it.
func runNode(ctx context.Context, c Config, out io.Writer, log *slog.Logger) (err error) {
	lock, err := lockDir(c.Broker.DataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	for {
		err := serveNode(ctx, c, out, log)
		if !errors.Is(err, cluster.ErrDisk) && !errors.Is(err, cluster.ErrRemoved) || ctx.Err() != nil {
			return err
		}
		log.Error("this node has left the cluster and will try to rejoin", "error", err)
		select {
		case <-time.After(rejoinDelay):
		case <-ctx.Done():
			return nil
		}
	}
}

func serveNode(ctx context.Context, c Config, out io.Writer, log *slog.Logger) (err error) {
	rt, err := weida.NewRuntime(weida.Options{
		Limits: c.Broker.limits(), LinkMemory: int(c.Broker.LinkMemory),
		MaxConnections: c.Broker.MaxConnections, MaxConnectionsPerPeer: c.Broker.MaxConnectionsPerPeer,
		Offered:      cluster.Guarantees(),
		Capabilities: []uint64{broker.BatchCapability, broker.OrderedBatchCapability},
		Log:          deadlink.OnlyStalls(log),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rt.Shutdown()) }()
	c.access.guard(rt)
	n := &node{config: c, log: log}
	options, err := n.options()
	if err != nil {
		return err
	}
	front := rt.Listener()
	if n.node, err = cluster.Start(options, front); err != nil {
		return err
	}
	n.admin.broker = n.node
	server, err := httpadmin.New(c.Admin, n.routes, log)
	if err != nil {
		return errors.Join(err, n.node.Close())
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(server.Serve()) }()
	n.admin.sockets.add(ctx, log, server.Listeners()...)
	go n.admin.sockets.run(ctx, log)
	go n.followHeapLimit(ctx)
	notify := service.NewNotifier()
	var bases []string
	err = n.node.Run(ctx, cluster.Door{Open: func() (remote []string, err error) {
		bases, err = c.bind(ctx, front, &n.admin.sockets, log)
		// Advertise neither the socket, which is local, nor the web, which may be behind a proxy.
		return slices.DeleteFunc(slices.Clone(bases),
			func(base string) bool { return !strings.HasPrefix(base, "weida:") }), err
	}, Ready: func() error {
		n.admin.ready.Store(true)
		log.Info("serving", "cluster", c.Cluster.Name, "node", c.Cluster.Node, "admin",
			cmp.Or(server.Addr(), c.Admin.Socket))
		_, err := fmt.Fprintln(out, strings.Join(bases, "\n"))
		return errors.Join(err, notify.Send("READY=1"))
	}, Leave: func() {
		if _, err := rt.Drain(drainTimeout); err != nil {
			log.Warn("not all clients disconnected cleanly", "error", err)
		}
	}})
	n.admin.ready.Store(false)
	if cause := context.Cause(ctx); !errors.Is(cause, context.Canceled) {
		err = errors.Join(err, cause)
	}
	stop, done := context.WithTimeout(context.Background(), time.Second)
	defer done()
	if e := server.Shutdown(stop); !errors.Is(e, context.DeadlineExceeded) { // a long poll may still be open
		err = errors.Join(err, e)
	}
	return err
}

// Generous estimates of what replication takes, in bytes: in all, and for each queue's replica.
const (
	engineBytes  = 128 << 20
	replicaBytes = 64 << 20
)

// followHeapLimit keeps the limit of limitHeap in step with the cluster's queues, until ctx is canceled. Any of
// them may move to this node.
func (n *node) followHeapLimit(ctx context.Context) {
	for current := int64(0); ctx.Err() == nil; time.Sleep(time.Second) {
		limit := n.config.heapLimit() + engineBytes
		for _, q := range n.node.Queues() {
			limit += queueMemory(q.Spec.KnownIDs) + replicaBytes
		}
		if limit != current {
			limitHeap(limit)
			current = limit
		}
	}
}

func (n *node) options() (cluster.Options, error) {
	c := &n.config
	peers, _ := c.Cluster.peers() // already validated
	identity, err := c.identity()
	if err != nil {
		return cluster.Options{}, err
	}
	consumers := new(consumerKeys)
	return cluster.Options{
		Name: c.Cluster.Name, Node: c.Cluster.Node, Listen: c.Cluster.Listen, Seeds: c.Cluster.Seeds, Peers: peers,
		MaxStore: c.Cluster.MaxStore, DataDir: c.Broker.DataDir, Log: n.log, Answer: n.handleQuery, Identity: identity,
		Clients: c.access.table, WaitForQueues: c.Broker.WaitForQueues,
		Rights: func(publish, consume []string) (mayPublish, mayConsume func(weida.PeerIdentity) bool, err error) {
			return (&Queue{Publish: publish, Consume: consume}).rights(consumers)
		},
		Consumers: consumers.set,
	}, nil
}

// routes extends a broker's routes with cluster management, and queries other nodes about the
// queues that they own.
func (n *node) routes(local bool) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", n.admin.routes(local))
	mux.HandleFunc("GET /readyz", n.readyz)
	mux.Handle("GET /metrics", metricsHandler(n.admin.broker, clusterCollector{n}))
	mux.HandleFunc("GET /api/v1/queues",
		func(w http.ResponseWriter, r *http.Request) { httpadmin.JSON(w, n.queues(r.Context())) })
	if !local {
		return mux
	}
	mux.HandleFunc("GET /api/v1/messages", n.atOwner(n.admin.messages))
	mux.HandleFunc("POST /api/v1/requeue", n.atOwner(n.admin.requeue))
	mux.HandleFunc("POST /api/v1/purge", n.atOwner(n.admin.purge))
	mux.HandleFunc("POST /api/v1/acknowledge", n.atOwner(n.admin.acknowledge))
	mux.HandleFunc("POST /api/v1/queues", func(w http.ResponseWriter, r *http.Request) {
		var spec cluster.Spec
		if decode(w, r, &spec) {
			writeResult(w, n.node.Create(r.Context(), spec))
		}
	})
	mux.HandleFunc("PATCH /api/v1/queues", func(w http.ResponseWriter, r *http.Request) {
		var changes json.RawMessage
		if !decode(w, r, &changes) {
			return
		}
		path := r.FormValue("path")
		ignored, hasSettings := ignoredFields(changes, path)
		if len(ignored) > 0 && !hasSettings {
			httpadmin.Text(w, http.StatusBadRequest, fmt.Sprintf("%q cannot be set, so nothing would change\n", ignored))
			return
		}
		if len(ignored) > 0 { // scripts may rely on the rest being applied
			n.log.Warn("a change of a queue has fields that cannot be set", "queue", path, "ignored", ignored)
		}
		apply := func(s *cluster.Spec) error { return json.Unmarshal(changes, s) }
		writeResult(w, n.node.Set(r.Context(), path, apply))
	})
	mux.HandleFunc("DELETE /api/v1/queues", func(w http.ResponseWriter, r *http.Request) {
		writeResult(w, n.node.Delete(r.Context(), r.FormValue("path")))
	})
	mux.HandleFunc("GET /api/v1/resources",
		func(w http.ResponseWriter, _ *http.Request) { httpadmin.JSON(w, n.node.Resources()) })
	mux.HandleFunc("GET /api/v1/nodes",
		func(w http.ResponseWriter, r *http.Request) { httpadmin.JSON(w, n.members(r.Context())) })
	mux.HandleFunc("POST /api/v1/nodes/drain", func(w http.ResponseWriter, r *http.Request) {
		writeResult(w, n.drain(r))
	})
	mux.HandleFunc("DELETE /api/v1/nodes", func(w http.ResponseWriter, r *http.Request) {
		writeResult(w, n.remove(r))
	})
	mux.HandleFunc("GET /api/v1/connectors", func(w http.ResponseWriter, r *http.Request) {
		httpadmin.JSON(w, n.connectors(n.node.Replication(r.Context())))
	})
	mux.HandleFunc("POST /api/v1/connectors", func(w http.ResponseWriter, r *http.Request) {
		var spec cluster.ConnectorSpec
		if decode(w, r, &spec) {
			writeResult(w, n.node.CreateConnector(r.Context(), spec))
		}
	})
	mux.HandleFunc("PATCH /api/v1/connectors", func(w http.ResponseWriter, r *http.Request) {
		var changes json.RawMessage
		if !decode(w, r, &changes) {
			return
		}
		writeResult(w, n.node.SetConnector(r.Context(), r.FormValue("name"), func(s *cluster.ConnectorSpec) error {
			return decodeKnown(bytes.NewReader(changes), s)
		}))
	})
	mux.HandleFunc("GET /api/v1/backup/connectors",
		func(w http.ResponseWriter, _ *http.Request) { httpadmin.JSON(w, n.node.BackupConnectors()) })
	mux.HandleFunc("DELETE /api/v1/connectors", func(w http.ResponseWriter, r *http.Request) {
		writeResult(w, n.node.DeleteConnector(r.Context(), r.FormValue("name")))
	})
	mux.HandleFunc("GET /api/v1/backup", n.backup)
	mux.HandleFunc("POST /api/v1/backup",
		func(w http.ResponseWriter, r *http.Request) { writeResult(w, n.node.Restore(r.Context(), r.Body)) })
	return mux
}

// backup answers with the backup of the queue ?path.
func (n *node) backup(w http.ResponseWriter, r *http.Request) {
	knowsQueues := n.admin.ready.Load()
	body := &notingWriter{to: w}
	err := n.node.Backup(r.Context(), r.FormValue("path"), body)
	switch {
	case err == nil:
	case errors.Is(err, cluster.ErrNotFound) && !knowsQueues:
		writeResult(w, errors.New("this node is starting or stopping"))
	case !body.written:
		writeResult(w, err)
	default:
		n.log.Error("a backup has failed", "queue", r.FormValue("path"), "error", err)
		panic(http.ErrAbortHandler) // so that the client can tell that the backup is incomplete
	}
}

// notingWriter notes whether a response has begun, after which its status cannot change.
type notingWriter struct {
	to      io.Writer
	written bool
}

func (w *notingWriter) Write(p []byte) (int, error) {
	w.written = true
	return w.to.Write(p)
}

// maxResource bounds the JSON of a resource.
const maxResource = 1 << 20

// decodeKnown refuses unknown fields, because a mistyped permission would leave a queue open.
func decodeKnown(r io.Reader, into any) error {
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// ignoredFields returns the fields of a change that are no settings of the queue at path, and whether it has others.
func ignoredFields(changes json.RawMessage, path string) (ignored []string, hasSettings bool) {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(changes, &fields) // applying the change reports what is not an object
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		alone, _ := json.Marshal(map[string]any{name: nil}) // it cannot fail
		switch {
		case strings.EqualFold(name, "path"):
			var named string
			if json.Unmarshal(fields[name], &named) != nil || named != path {
				ignored = append(ignored, name)
			}
		case decodeKnown(bytes.NewReader(alone), new(cluster.Spec)) != nil:
			ignored = append(ignored, name)
		default:
			hasSettings = true
		}
	}
	return ignored, hasSettings
}

func decode(w http.ResponseWriter, r *http.Request, into any) bool {
	if err := decodeKnown(http.MaxBytesReader(w, r.Body, maxResource), into); err != nil {
		httpadmin.Text(w, http.StatusBadRequest, err.Error()+"\n")
		return false
	}
	return true
}

// writeResult writes the response for the outcome of a change.
func writeResult(w http.ResponseWriter, err error) {
	status := http.StatusOK
	switch {
	case err == nil:
		httpadmin.Text(w, status, "")
		return
	case errors.Is(err, cluster.ErrSpec):
		status = http.StatusBadRequest
	case errors.Is(err, cluster.ErrNotFound):
		status = http.StatusNotFound
	case errors.Is(err, cluster.ErrExists):
		status = http.StatusConflict
	default:
		status = http.StatusServiceUnavailable
	}
	httpadmin.Text(w, status, err.Error()+"\n")
}

// askTimeout limits the wait for another node's stats. Its queues are then marked Unknown.
const askTimeout = 2 * time.Second

// queues returns all queues of the cluster, with stats from their owners.
func (n *node) queues(ctx context.Context) brokerapi.Queues {
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	members := n.node.Members()
	replies := make(chan brokerapi.Queues, len(members))
	for _, m := range members {
		go func() {
			var all brokerapi.Queues
			if m.Name == n.config.Cluster.Node {
				all = n.admin.queues()
			} else if reply, err := n.node.Ask(asking, m.Name, "/api/v1/queues"); err == nil {
				_ = json.Unmarshal(reply, &all) // ignore an unreadable reply, perhaps from another version
			}
			replies <- all
		}()
	}
	state := n.node.Replication(ctx)
	stats := map[string]brokerapi.Queue{}
	for range members {
		for _, q := range (<-replies).Queues {
			stats[q.Path] = q
		}
	}
	warnings := append(clusterWarnings(state), n.admin.sockets.warnings()...)
	all := brokerapi.Queues{Queues: []brokerapi.Queue{}, Warnings: warnings}
	for _, r := range n.node.Resources() {
		q, known := stats[r.Queue.Spec.Path]
		q.Path, q.State, q.Unknown = r.Queue.Spec.Path, r.State(), !known
		q.DeadLetter = r.Queue.Spec.DeadLetter
		if !known && r.Ready() {
			q.State = "unknown: its owner " + r.Status.Owner + " does not answer"
		}
		if g, exists := state.Queues[q.Path]; exists {
			q.Replicas = g.Wanted
			q.CurrentReplicas = len(g.Current)
			q.NoQuorum = !g.HasQuorum()
			if q.NoQuorum {
				q.State = g.Problem()
			}
		}
		all.Queues = append(all.Queues, q)
	}
	return all
}

// atOwner returns a handler that has the owner of the queue ?path answer. If that is this node, it calls local.
func (n *node) atOwner(local http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		path := r.FormValue("path")
		exists := slices.ContainsFunc(n.node.Queues(), func(q cluster.Queue) bool { return q.Spec.Path == path })
		knownAbsent := !exists && n.admin.ready.Load()
		owner := n.node.Status(path).Owner
		if owner == "" || owner == n.config.Cluster.Node {
			if _, serves := n.node.Stats(path); serves || knownAbsent {
				local(w, r)
			} else {
				writeResult(w, n.explain(r.Context(), path, fmt.Errorf("queue %s has no owner yet: try again", path)))
			}
			return
		}
		query := r.URL.Path + "?" + r.Form.Encode()
		if r.Method == http.MethodPost {
			query = postPrefix + query
		}
		reply, err := n.node.Ask(r.Context(), owner, query)
		if err != nil {
			writeResult(w, n.explain(r.Context(), path, fmt.Errorf("node %s: %w", owner, err)))
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(reply) // an error means that the peer is gone
	}
}

// postPrefix begins a query that changes something.
const postPrefix = "POST "

// handleQuery serves another node's query, which is the URI of a local admin endpoint.
func (n *node) handleQuery(ctx context.Context, query string) ([]byte, error) {
	method := http.MethodGet
	page, changes := strings.CutPrefix(query, postPrefix)
	if changes {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, page, nil)
	if err != nil {
		return nil, err
	}
	w := &responseBuffer{header: http.Header{}, status: http.StatusOK}
	n.admin.routes(true).ServeHTTP(w, r)
	if w.status != http.StatusOK {
		return nil, errors.New(strings.TrimSpace(w.body.String()))
	}
	return w.body.Bytes(), nil
}

// responseBuffer is an in-memory http.ResponseWriter.
type responseBuffer struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *responseBuffer) Header() http.Header         { return w.header }
func (w *responseBuffer) WriteHeader(status int)      { w.status = status }
func (w *responseBuffer) Write(p []byte) (int, error) { return w.body.Write(p) }

// lockDir creates the data directory and locks it against other brokers until the returned file is
// closed.
func lockDir(dir string) (*os.File, error) {
	if err := durabledir.MkdirAll(dir); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "cluster.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return nil, errors.Join(
			fmt.Errorf("%s: another broker is running on it; stop it, or use another directory: %w", dir, err),
			f.Close(),
		)
	}
	return f, nil
}
