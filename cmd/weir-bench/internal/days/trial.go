package days

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/outboxrig"
)

// eventInterval gives the load its rate.
const eventInterval = 5 * time.Millisecond

// Result is what a user sees of a day.
type Result struct {
	Events, Duplicates int
	// The delays are from the moment at which the application had an event to its first arrival.
	MedianDelay, MaxDelay time.Duration
	// Restart is the longest time from a signal until the next daemon answered.
	Restart time.Duration
	// CPU leaves out the time that the daemons take to stop.
	CPU time.Duration
	// Conditions has those that any status has shown.
	Conditions []string
}

// trial is one version's run of one day.
type trial struct {
	Options
	ctx      context.Context
	dir      string
	endpoint *outboxrig.Endpoint
	nodes    []*launch.Node
	closers  []func() error
	result   Result

	stopLoad chan struct{}
	loading  sync.WaitGroup
	// These belong to the load until it has stopped.
	due     []time.Time // by the number of the event
	loadErr error
}

func newTrial(ctx context.Context, o Options) (*trial, error) {
	dir, err := os.MkdirTemp("", "weir")
	if err != nil {
		return nil, err
	}
	return &trial{Options: o, ctx: ctx, dir: dir, endpoint: outboxrig.NewEndpoint(), stopLoad: make(chan struct{}, 1)}, nil
}

func (t *trial) close() (err error) {
	t.endLoad()
	for _, node := range t.nodes {
		node.Close()
	}
	for _, closer := range slices.Backward(t.closers) {
		err = errors.Join(err, closer())
	}
	t.endpoint.Close()
	return errors.Join(err, os.RemoveAll(t.dir))
}

func sinkAt(name, url string) string {
	return fmt.Sprintf("[[sink]]\nname = %q\ntype = 'http'\nhttp.url = %q\n", name, url)
}

func (t *trial) sink(name, path string) string { return sinkAt(name, t.endpoint.URL+path) }

func (t *trial) watch(node *launch.Node) { t.nodes = append(t.nodes, node) }

func (t *trial) start(program, name, settings string) (*launch.Node, error) {
	node, err := launch.NewWeir(program, filepath.Join(t.dir, name), settings)
	if err != nil {
		return nil, err
	}
	t.watch(node)
	return node, node.Start()
}

// replace ends a daemon, and starts a program on its directory. Empty settings keep the configuration.
func (t *trial) replace(node *launch.Node, end func(*launch.Node) error, program, settings string) error {
	if err := t.addCPU(node); err != nil {
		return err
	}
	began := time.Now()
	if err := end(node); err != nil {
		return err
	}
	if settings != "" {
		if _, err := launch.NewWeir(program, filepath.Dir(node.Data), settings); err != nil {
			return err
		}
	}
	node.Program = program
	err := node.Start()
	t.result.Restart = max(t.result.Restart, time.Since(began))
	return err
}

func (t *trial) addCPU(node *launch.Node) error {
	usage, err := proc.UsageOf(node.PID())
	t.result.CPU += usage.CPU
	return err
}

// pause waits, and then notes what each status shows.
func (t *trial) pause() error {
	select {
	case <-time.After(t.Pause):
	case <-t.ctx.Done():
		return t.ctx.Err()
	}
	for _, node := range t.nodes {
		var status struct{ Conditions []struct{ Name string } }
		if err := node.Admin().Call(t.ctx, http.MethodGet, "/api/v1/status", &status); err != nil {
			return err
		}
		for _, c := range status.Conditions {
			t.result.Conditions = append(t.result.Conditions, c.Name)
		}
	}
	return nil
}

// push makes a producer the load.
func (t *trial) push(node *launch.Node) {
	producer := weir.NewProducer(weir.ProducerOptions{Path: node.Socket()})
	t.closers = append(t.closers, func() error { return producer.Close(t.ctx) })
	t.load(func(payload string) error { return producer.Send(t.ctx, []byte(payload), nil) })
}

// load hands an event to send at each interval. If send is late, so are the events.
func (t *trial) load(send func(payload string) error) {
	t.loading.Go(func() {
		for next := time.Now(); t.loadErr == nil; next = next.Add(eventInterval) {
			select {
			case <-t.stopLoad:
				return
			case <-time.After(time.Until(next)):
			}
			t.due = append(t.due, next)
			t.loadErr = send(fmt.Sprintf(`{"v": %d}`, len(t.due)-1))
		}
	})
}

func (t *trial) endLoad() {
	select {
	case t.stopLoad <- struct{}{}:
	default:
	}
	t.loading.Wait()
}

// settle ends the load, and fails unless every event arrives.
func (t *trial) settle() (Result, error) {
	t.endLoad()
	if t.loadErr != nil {
		return Result{}, t.loadErr
	}
	var delays map[int]time.Duration // by the number of the event
	err := outboxrig.Await(t.ctx, "every event", func() bool {
		delays = map[int]time.Duration{}
		accepted := t.endpoint.Accepted()
		for _, r := range slices.Backward(accepted) {
			delays[r.Version] = r.At.Sub(t.due[r.Version])
		}
		t.result.Duplicates = len(accepted) - len(delays)
		return len(delays) == len(t.due)
	})
	if err != nil {
		return Result{}, fmt.Errorf("%d of %d events have arrived: %w", len(delays), len(t.due), err)
	}
	for _, node := range t.nodes {
		err = errors.Join(err, t.addCPU(node))
	}
	r := t.result
	sorted := slices.Sorted(maps.Values(delays))
	r.Events = len(sorted)
	r.MedianDelay = sorted[len(sorted)/2]
	r.MaxDelay = sorted[len(sorted)-1]
	r.Conditions = slices.Compact(slices.Sorted(slices.Values(r.Conditions)))
	return r, err
}
