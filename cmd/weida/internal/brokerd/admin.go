package brokerd

import (
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/connectors"
)

// queues is implemented by a broker, and by a cluster node for the queues that it owns.
type queues interface {
	Paths() []string
	Stats(path string) (broker.QueueStats, bool)
	Peek(path string, after broker.Seq, limit int) ([]broker.Peeked, bool)
	Newest(path string, limit int) ([]broker.Peeked, bool)
	Arrived(ctx context.Context, path string, after broker.Seq) bool
	Move(ctx context.Context, from, to string, limit int) (int, error)
	Purge(ctx context.Context, path string) (int, error)
	AcknowledgeLoss(path string) (uint64, error)
}

// admin serves the broker's status over HTTP. Messages are exposed only on the Unix socket.
type admin struct {
	broker  queues
	ready   atomic.Bool
	sockets socketWatch

	connectors []*connectors.Connector // of a standalone broker
}

// page shows the queues.
//
//go:embed page
var page embed.FS

func (a *admin) routes(local bool) http.Handler {
	mux := http.NewServeMux()
	files, err := fs.Sub(page, "page")
	if err != nil {
		panic(err) // cannot happen with an embedded directory
	}
	httpadmin.Page(mux, files)
	mux.Handle("GET /metrics", metricsHandler(a.broker, a.connectorMetrics()...))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		httpadmin.Text(w, http.StatusOK, "alive\n")
	})
	mux.HandleFunc("GET /readyz", a.readyz)
	mux.HandleFunc("GET /api/v1/queues", func(w http.ResponseWriter, _ *http.Request) {
		httpadmin.JSON(w, a.queues())
	})
	if local {
		mux.HandleFunc("GET /api/v1/messages", a.messages)
		mux.HandleFunc("POST /api/v1/requeue", a.requeue)
		mux.HandleFunc("POST /api/v1/purge", a.purge)
		mux.HandleFunc("POST /api/v1/acknowledge", a.acknowledge)
		for _, method := range []string{http.MethodGet, http.MethodPost, http.MethodDelete} {
			mux.HandleFunc(method+" /api/v1/connectors", a.listConnectors)
		}
	}
	return mux
}

// readyz succeeds if the broker is serving and no queue's store is failing or hung. A consumer or a connector that has
// stopped only adds a warning, because that is when producers need the queue most.
func (a *admin) readyz(w http.ResponseWriter, _ *http.Request) {
	if !a.ready.Load() {
		httpadmin.Text(w, http.StatusServiceUnavailable, "starting or stopping\n")
		return
	}
	all := a.queues()
	text := "ready\n"
	for _, q := range all.Queues {
		if q.DeliveryStall != "" {
			text += "warning: " + q.Path + ": " + q.DeliveryStall + "\n"
		}
		if loss := q.DescribeLoss(); loss != "" {
			text += "warning: " + q.Path + ": " + loss + "\n"
		}
		if q.StoreError != "" {
			httpadmin.Text(w, http.StatusServiceUnavailable, q.Path+": "+q.StoreError+"\n")
			return
		}
	}
	for _, warning := range all.Warnings {
		text += "warning: " + warning + "\n"
	}
	httpadmin.Text(w, http.StatusOK, text)
}

func (a *admin) queues() brokerapi.Queues {
	all := brokerapi.Queues{Warnings: a.sockets.warnings()}
	for _, path := range a.broker.Paths() {
		st, exists := a.broker.Stats(path)
		if !exists { // another node owns it now
			continue
		}
		q := brokerapi.Queue{
			Path: path, Messages: st.Messages, Unsettled: st.Unsettled, Dead: st.Dead, Bytes: st.Bytes,
			Consumers: st.Consumers,
			Admitted:  st.Admitted, AdmittedBytes: st.AdmittedBytes, Repeats: st.Repeats, Refused: st.Refused,
			Delivered: st.Delivered, Settled: st.Settled, Requeued: st.Requeued, DeadLettered: st.DeadLettered,
			Delayed: st.Delayed, OldestAgeSeconds: int64(st.OldestAge.Seconds()), DeadLetter: st.DeadLetter,
			DeliveryStall: st.DeliveryStall, Lost: st.Lost, UnacknowledgedLost: st.UnacknowledgedLost,
		}
		if st.StoreError != nil {
			q.StoreError = st.StoreError.Error()
		}
		all.Queues = append(all.Queues, q)
	}
	for _, c := range a.connectors {
		// The reason may name a server or a user, so only the admin socket gives it.
		if err := c.State(); err != nil && !errors.Is(err, connectors.ErrStarting) {
			all.Warnings = append(all.Warnings, "connector "+c.Spec.Name+" is degraded: see weida connector list")
		}
	}
	return all
}

// messages lists messages of the queue ?path: the oldest ?limit after seq ?after, or the last
// ?newest. With ?wait, it first waits up to that many seconds for a message after ?after.
func (a *admin) messages(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	path := query.Get("path")
	if _, exists := a.broker.Stats(path); !exists {
		httpadmin.Text(w, http.StatusNotFound, fmt.Sprintf("there is no queue %q\n", path))
		return
	}
	number := map[string]uint64{"limit": brokerapi.MaxMessages}
	for _, name := range []string{"after", "limit", "newest", "wait"} {
		if !query.Has(name) {
			continue
		}
		n, err := strconv.ParseUint(query.Get(name), 10, 64)
		if err != nil {
			httpadmin.Text(w, http.StatusBadRequest, fmt.Sprintf("%s: %q is not a number\n", name, query.Get(name)))
			return
		}
		number[name] = n
	}
	after := broker.Seq(number["after"])
	if wait := min(time.Duration(min(number["wait"], 3600))*time.Second, brokerapi.MaxWait); wait > 0 {
		ctx, cancel := context.WithTimeout(r.Context(), wait)
		a.broker.Arrived(ctx, path, after)
		cancel()
	}
	var found []broker.Peeked
	if query.Has("newest") {
		found, _ = a.broker.Newest(path, int(min(number["newest"], brokerapi.MaxMessages)))
	} else {
		found, _ = a.broker.Peek(path, after, int(min(number["limit"], brokerapi.MaxMessages)))
	}
	httpadmin.JSON(w, toAPIMessages(found))
}

// toAPIMessages converts messages for a response, truncating payloads to a total of
// brokerapi.MaxPayloads.
func toAPIMessages(found []broker.Peeked) brokerapi.Messages {
	all := brokerapi.Messages{Messages: []brokerapi.Message{}}
	budget := brokerapi.MaxPayloads
	for _, p := range found {
		m := brokerapi.Message{
			Seq: uint64(p.Seq), Attempts: p.Attempts, State: "ready", Topic: p.Message.Topic,
			ContentType: p.Message.ContentType,
			Bytes:       len(p.Message.Body), Payload: p.Message.Body[:min(len(p.Message.Body), budget)],
		}
		budget -= len(m.Payload)
		switch {
		case p.Dead:
			m.State = "dead"
		case p.Delayed:
			m.State = "delayed"
		case p.Out:
			m.State = "out"
		}
		if p.Message.ID != (broker.ID{}) {
			m.ID = fmt.Sprintf("sha256:%x", p.Message.ID)
		}
		all.Messages = append(all.Messages, m)
	}
	return all
}
