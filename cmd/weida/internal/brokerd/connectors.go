package brokerd

import (
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

// identity returns the peer that the queue sees. An in-process link is anonymous, like some clients, so a
// connector gets a fingerprint that no key has. It gives the connector its rights, and keeps its record
// ids apart from those of other producers.
func (c *Connector) identity() weida.PeerIdentity {
	return transport.KeyIdentity(sha256.Sum256([]byte("weida connector\x00" + c.Name)))
}

// orConnector extends a queue's authorization function, where nil allows all, to its connectors.
func (c *Config) orConnector(path string, allowed func(weida.PeerIdentity) bool) func(weida.PeerIdentity) bool {
	var own []weida.PeerIdentity
	for i := range c.Connectors {
		if c.Connectors[i].Queue == path {
			own = append(own, c.Connectors[i].identity())
		}
	}
	if allowed == nil || own == nil {
		return allowed
	}
	return func(peer weida.PeerIdentity) bool { return slices.Contains(own, peer) || allowed(peer) }
}

// namedListener accepts in-process links, and gives them the identity peer.
type namedListener struct {
	transport.Listener
	peer weida.PeerIdentity
}

type namedLink struct {
	transport.Link
	peer weida.PeerIdentity
}

func (l namedListener) Accept(ctx context.Context) (transport.Link, error) {
	link, err := l.Listener.Accept(ctx)
	if err != nil {
		return nil, err
	}
	return namedLink{link, l.peer}, nil
}

func (l namedLink) Info() transport.Info {
	info := l.Link.Info()
	info.Peer = l.peer
	return info
}

// openConnectors prepares the connectors, each with its own way to the queues.
func (d *daemon) openConnectors() error {
	for i := range d.config.Connectors {
		c := &d.config.Connectors[i]
		bus := "connector-" + c.Name
		if _, err := d.listen.BindTransport(func(h *session.Host, _ *session.Namespace) (transport.Listener, error) {
			l, err := h.Options.Buses.Listen(bus, h.Options.Local())
			return namedListener{l, c.identity()}, err
		}); err != nil {
			return err
		}
		login := &followed[connector.Login]{files: c.login, what: "the files of connector " + c.Name, log: d.log}
		d.admin.connectors = append(d.admin.connectors, &connectors.Connector{
			Spec: c.Spec, Client: c.Name, Runtime: d.runtime, URL: weida.SchemeInproc + "://" + bus + c.Queue,
			Level: weida.LevelAccepted, Log: d.log, Login: login.Current,
			Notes: fileNotes(filepath.Join(d.config.Broker.DataDir, "connector-"+c.Name)),
		})
	}
	return nil
}

// fileNotes is the path of the file with a connector's notes. It is not synced: a connector saves them again
// when it finds them missing or old.
type fileNotes string

func (f fileNotes) Load(context.Context) (string, error) {
	text, err := os.ReadFile(string(f))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return string(text), err
}

func (f fileNotes) Save(_ context.Context, text string) error {
	next := string(f) + ".new"
	if err := os.WriteFile(next, []byte(text), 0o600); err != nil {
		return err
	}
	return os.Rename(next, string(f))
}

// closeReserve is the part of the shutdown timeout that is kept for closing connections and stores.
const closeReserve = 2 * time.Second

// startConnectors runs the connectors until stop is called, which waits for them and may be called again. Once
// shutdown is canceled, a connector that is ready has most of the shutdown timeout to finish its messages. Any
// other stops at once.
func (d *daemon) startConnectors(shutdown context.Context) (stop func()) {
	all, cancelAll := context.WithCancel(context.Background())
	timeout := d.config.Broker.ShutdownTimeout
	var running sync.WaitGroup
	for _, c := range d.admin.connectors {
		ctx, cancel := context.WithCancel(all)
		context.AfterFunc(shutdown, func() {
			if c.State() != nil {
				cancel()
			} else {
				time.AfterFunc(max(timeout/2, timeout-closeReserve), cancel)
			}
		})
		running.Go(func() { c.Run(ctx) })
	}
	return func() {
		cancelAll()
		running.Wait()
	}
}

// listConnectors serves /api/v1/connectors.
func (a *admin) listConnectors(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		httpadmin.Text(w, http.StatusMethodNotAllowed, "this broker is not in a cluster: edit the [[connector]] "+
			"tables of its configuration, and restart it\n")
		return
	}
	all := make([]brokerapi.Connector, len(a.connectors))
	for i, c := range a.connectors {
		spec, status := &all[i].Connector.Spec, &all[i].Status
		spec.Name, spec.Queue, spec.From, spec.To = c.Spec.Name, c.Spec.Queue, c.Spec.From, c.Spec.To
		spec.Listen, spec.Lossy = c.Spec.Listen, c.Spec.Lossy
		switch err := c.State(); {
		case err == nil:
			status.Phase = brokerapi.Ready
		case errors.Is(err, connectors.ErrStarting):
			status.Phase = brokerapi.Pending
		default:
			status.Phase, status.Reason = brokerapi.Degraded, err.Error()
		}
	}
	httpadmin.JSON(w, all)
}

// connectorMetrics returns the metrics of a standalone broker's connectors.
func (a *admin) connectorMetrics() (all []prometheus.Collector) {
	for _, c := range a.connectors {
		options := func(name, help string) prometheus.Opts {
			return prometheus.Opts{
				Name: "weida_connector_" + name, Help: help, ConstLabels: prometheus.Labels{"connector": c.Spec.Name},
			}
		}
		all = append(all,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts(options("ready", "1 while messages can flow.")),
				func() float64 {
					if c.State() != nil {
						return 0
					}
					return 1
				}),
			prometheus.NewCounterFunc(prometheus.CounterOpts(options("messages_total", "Messages passed on.")),
				func() float64 { return float64(c.Forwarded.Load()) }),
			prometheus.NewCounterFunc(prometheus.CounterOpts(options("dropped_messages_total",
				"Messages that a lossy connector read and did not store.")),
				func() float64 { return float64(c.Dropped.Load()) }))
	}
	return all
}
