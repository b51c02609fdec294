package uplinks

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/test/launch"
)

// answerTime is how long the endpoint of an Ordered takes for a request.
const answerTime = 50 * time.Millisecond

// Ordered is a fleet whose sink keeps each edge's records in order.
type Ordered struct {
	Edges, RecordsEach int
	// Loki sends lines in Loki's format, instead of stored requests.
	Loki       bool
	ThroughHub bool
}

// orderedEndpoint counts the records, and those that arrive after a later one of their edge.
type orderedEndpoint struct {
	mu            sync.Mutex
	newest        map[string]int
	records, late int
	last          time.Time
}

func (e *orderedEndpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // missing records fail the measurement
	found := strings.Split(string(body), "edge#")[1:]
	time.Sleep(answerTime)
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, text := range found {
		text, _, _ = strings.Cut(text, `"`)
		edge, number, _ := strings.Cut(text, "-")
		n, _ := strconv.Atoi(number) // fillEdge has written it
		if n < e.newest[edge] {
			e.late++
		}
		e.newest[edge] = max(e.newest[edge], n)
	}
	e.records += len(found)
	e.last = time.Now()
	w.WriteHeader(http.StatusNoContent)
}

// Deliver times the backlogs of all edges until the endpoint has them. late counts the records that were out of order.
func (r *Rig) Deliver(ctx context.Context, o Ordered) (s report.Sample, late int, err error) {
	endpoint := &orderedEndpoint{newest: map[string]int{}}
	server := httptest.NewServer(endpoint)
	defer server.Close()
	sink, err := r.sinkOfEdges(o, server.URL)
	if err != nil {
		return s, 0, err
	}
	hubs := r.nodes
	for number := range o.Edges {
		if err := r.fillEdge(o, number, sink); err != nil {
			return s, 0, err
		}
	}
	edges := r.nodes[len(hubs):]
	before := r.usage()
	began := time.Now()
	for _, edge := range edges {
		// On busy cores, starting a command for each edge would delay the last one by seconds.
		if err := edge.Admin().Call(ctx, http.MethodPost, "/api/v1/drain/resume", nil); err != nil {
			return s, 0, err
		}
	}
	err = edges[0].Await("all records", launch.Poll, launch.Timeout, func() bool {
		endpoint.mu.Lock()
		defer endpoint.mu.Unlock()
		s.Records = int64(endpoint.records)
		s.Elapsed = endpoint.last.Sub(began)
		late = endpoint.late
		return endpoint.records >= o.Edges*o.RecordsEach || ctx.Err() != nil
	})
	s.Latency = load.NewHistogram()
	after := r.usage()
	s.CPU = after.CPU - before.CPU
	s.PeakRSS = after.PeakRSS
	return s, late, err
}

// sinkOfEdges starts the hub, if there is one.
func (r *Rig) sinkOfEdges(o Ordered, endpoint string) (string, error) {
	format := "format = 'request'"
	if o.Loki {
		format = "preset = 'loki'"
	}
	sink := fmt.Sprintf("[sink]\ntype = 'http'\n[sink.http]\nurl = %q\ncompression = 'none'\n%s\n", endpoint, format)
	if !o.ThroughHub {
		return sink, nil
	}
	hub, err := r.weir("hub", launch.HubSettings("127.0.0.1:0")+sink)
	if err != nil {
		return "", err
	}
	url, err := hub.URL()
	return launch.EdgeSettings(url), err
}

// fillEdge starts an edge, pauses it, and gives it a backlog.
func (r *Rig) fillEdge(o Ordered, number int, sink string) error {
	address, err := launch.FreeAddress()
	if err != nil {
		return err
	}
	source := ""
	if !o.Loki {
		source = fmt.Sprintf("[source.http]\nlisten = %q\n", address)
	}
	edge, err := r.weir(fmt.Sprint("edge", number), source+sink)
	if err != nil {
		return err
	}
	if _, err := edge.Run(nil, "drain", "pause"); err != nil {
		return err
	}
	var records []string
	for n := range o.RecordsEach {
		records = append(records, fmt.Sprintf("edge#%d-%d", number, n))
	}
	if o.Loki {
		_, err := edge.Run([]byte(strings.Join(records, "\n")), "push", "--batch", "1000")
		return err
	}
	for _, body := range records {
		resp, err := http.Post("http://"+address+"/hook", "text/plain", strings.NewReader(body))
		if err != nil {
			return err
		}
		resp.Body.Close()
	}
	return nil
}
