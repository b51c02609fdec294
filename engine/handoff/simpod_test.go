package handoff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine"
	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const (
	simInterval = 2 * time.Second
	simStopTime = 9 * time.Second
	simShards   = 2
	// Sound records take turns among orderKeys. Two further keys have the defective ones, and those that follow them.
	orderKeys     = 4
	keyOfRejected = orderKeys
	keyOfFailing  = orderKeys + 1
)

// The sources of a pod. Each sink has one for adopted records after these.
const (
	ofProducer record.Source = iota
	ofOutbox
	ofFirstAdoption
)

var errKilled = errors.New("the pod was killed")

// volume is a data directory, which may outlive a pod.
type volume struct {
	host string
	disk *vfstest.Disk
	// pushed has the records that were acked on it.
	pushed []*pushed
	// isDisordered is set once it has been damaged or copied, after which its records may arrive in any order.
	isDisordered bool
}

// pod is one run of an engine and its hand-off, wired as the daemon does it.
type pod struct {
	w       *world
	volume  *volume
	faults  *vfstest.Injector // between the engine and the volume
	engine  *engine.Engine
	records *opening.Table
	handoff *Handoff
	outbox  *tracking.Source
	sources []record.Source // of each sink, without its adopted records

	stopEngine func()
	log        logBuffer

	// Guarded by w.mu:
	keys                [][]byte
	thawed              chan struct{} // nil unless it is frozen
	isKilled, isRefused bool
	// runningSince is when it started or thawed.
	runningSince time.Time
}

// podOptions has what may differ between pods. The zero value is a pod like the others of its world.
type podOptions struct {
	volume               *volume
	keys                 [][]byte
	sinkType             string
	destination          string
	queueBytes, walBytes int64
	// isRefused makes the endpoints answer 401 to this pod.
	isRefused bool
	// lacksOutbox makes the sinks take only the producer's records.
	lacksOutbox bool
}

type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (w *world) start() *pod { return w.startWith(podOptions{keys: w.keys}) }

func (w *world) restart(v *volume) *pod { return w.startWith(podOptions{volume: v, keys: w.keys}) }

func (w *world) startWith(o podOptions) *pod {
	if o.volume == nil {
		o.volume = &volume{host: fmt.Sprint("pod-", len(w.started)), disk: vfstest.NewDisk()}
	} else {
		w.allowRevival() // An adopter may have had the same records meanwhile.
	}
	p := &pod{w: w, volume: o.volume, keys: o.keys, isRefused: o.isRefused, runningSince: time.Now()}
	log := slog.New(slog.NewTextHandler(&p.log, nil))
	codec, err := segment.NewCodec(false, o.keys...)
	w.must(err)
	routes := []opening.Route{{Source: "socket", Form: opening.Payload}, {Source: "outbox", Form: opening.Payload}}
	for _, e := range w.endpoints {
		routes = append(routes, opening.Route{Source: "handoff:" + e.name, Form: opening.Forwarded})
	}
	p.sources = []record.Source{ofProducer, ofOutbox}
	if o.lacksOutbox {
		p.sources = []record.Source{ofProducer}
	}
	var table *opening.Table
	p.faults = vfstest.NewInjector(p.volume.disk)
	p.engine, err = engine.Open(p.faults, engine.Options{
		WAL: wab.Options{
			Shards: simShards, SegmentBytes: w.segmentBytes, MaxBytes: cmp.Or(o.walBytes, 1<<30), Sources: true, Codec: codec,
			Rand: w.random,
		},
		QueueBytes: cmp.Or(o.queueBytes, 1<<30), Thresholds: w.thresholds, Turns: w.turns, Log: log, Unlimited: log,
		Sinks: func(e *engine.Engine) ([]engine.Sink, error) {
			table = opening.NewTable(e.Instance(), routes).OnHost(p.volume.host)
			return p.describeSinks(table), nil
		},
	})
	w.must(err)
	p.records = table
	options := Options{
		Bucket: connection{w, p}, Host: p.volume.host, Interval: simInterval, Engine: p.engine, Records: table,
		Keys: p.currentKeys, Log: log, Unlimited: log, Turns: w.turns, Rand: w.random, Window: w.window,
	}
	for i, e := range w.endpoints {
		options.Sinks = append(options.Sinks, Sink{
			ID:       SinkID{Name: e.name, Type: cmp.Or(o.sinkType, "http"), Digest: DigestOf(o.destination)},
			Delivery: p.engine.Deliveries[i],
			Sources:  p.sources, Adopted: ofFirstAdoption + record.Source(i),
		})
	}
	p.outbox = p.engine.Track(tracking.Options{Source: ofOutbox})
	p.handoff = New(options)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	w.env.start(&running, func() {
		w.block(func() {
			_ = p.engine.Run(ctx) // It fails after a kill.
			<-p.engine.Done()
		})
	})
	p.stopEngine = func() {
		cancel()
		w.block(running.Wait)
	}
	p.handoff.Start()
	w.started = append(w.started, p)
	w.pods = append(w.pods, p)
	w.note("%s starts", p.volume.host)
	return p
}

func (p *pod) describeSinks(table *opening.Table) (all []engine.Sink) {
	for i, e := range p.w.endpoints {
		open := func(*engine.Delivery) (sinks.Sink, drain.Options, error) {
			o := drain.Options{
				OrderKey: p.w.orderKey, SpillBusyKeys: true, BackoffMax: 5 * time.Second, StopTimeout: 5 * time.Second,
				BatchRecords: p.w.batchRecords, OpenRecord: table.ForFields(), FirstStored: table.FirstStored(),
				MaxAge: p.w.maxAge,
				Jitter: func() float64 { return p.w.jitter(time.Second).Seconds() },
			}
			o.Host.Rules = p.w.rules
			return table.Wrap(endpointSink{e, p}), o, nil
		}
		all = append(all, engine.Sink{
			Name: e.name, Cursor: e.name, Open: open,
			Selects: record.SetOf(append(slices.Clone(p.sources), ofFirstAdoption+record.Source(i))...),
		})
	}
	return all
}

func (p *pod) currentKeys() [][]byte {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	return p.keys
}

func (p *pod) status() *Status { return p.handoff.Status() }

// push stores n records, which take turns among the order keys. A key keeps to one shard, as a producer does.
func (p *pod) push(n int) *pod {
	for range n {
		key := len(p.volume.pushed) % orderKeys
		p.pushOne(key, sound)
	}
	return p
}

// pushRejected stores a record that the endpoints reject, for as long as they reject any.
func (p *pod) pushRejected() { p.pushOne(keyOfRejected, rejected) }

// pushFailing stores a record for which the endpoints answer 500, for as long as they fail for any.
func (p *pod) pushFailing() { p.pushOne(keyOfFailing, failing) }

func (p *pod) pushOne(key int, d defect) {
	w := p.w
	w.mu.Lock()
	r := &pushed{
		volume: p.volume, number: len(w.records), key: key, defect: d, ackedAt: time.Now(),
		fates: make([]fate, len(w.endpoints)),
	}
	r.payload = fmt.Sprintf(`{"key":"k%d","n":%d,"text":"confidential %s"}`, key, r.number, w.padding)
	w.records[r.payload] = r
	w.mu.Unlock()
	ticket, err := p.engine.Writable()[key%simShards].AppendFrom(ofProducer, w.durability, []byte(r.payload))
	w.must(err)
	w.block(func() { err = ticket.Wait() })
	w.must(err)
	address, index := ticket.Coordinate(0)
	w.locked(func() { r.ackedID = record.ComputeID(address, index, []byte(r.payload)) })
	p.volume.pushed = append(p.volume.pushed, r)
}

// requeueDead requeues the dead letters of all sinks.
func (p *pod) requeueDead() {
	w := p.w
	for i, d := range p.engine.Deliveries {
		var ids []record.ID
		for letter, err := range d.Letters.InLogOrder(deadletter.Dead) {
			if err != nil { // The disk is damaged, so the bucket has the record.
				continue
			}
			ids = append(ids, letter.ID)
			if p.records.Opener().Restore(&letter.Record) == nil {
				w.locked(func() { w.records[string(letter.Payload)].fates[i].isRequeued = true })
			}
		}
		if len(ids) == 0 {
			continue
		}
		if _, err := d.Letters.Requeue(context.Background(), ids...); !errors.Is(err, deadletter.ErrNotFound) {
			w.must(err)
		}
	}
}

// letters counts the letters of the first sink that have one of those kinds.
func (p *pod) letters(kinds ...deadletter.Kind) int64 {
	return p.engine.Deliveries[0].Undelivered().Letters(kinds...)
}

// freeze makes the pod's calls to the bucket and the endpoints wait, whatever their deadlines.
func (p *pod) freeze() {
	p.w.note("%s is frozen", p.volume.host)
	p.w.allowRevival()
	p.w.locked(func() {
		if p.thawed == nil {
			p.thawed = make(chan struct{})
		}
	})
}

func (p *pod) thaw() {
	p.w.locked(func() {
		if p.thawed != nil {
			close(p.thawed)
			p.thawed = nil
			p.runningSince = time.Now()
		}
	})
}

func (p *pod) isFrozen() (yes bool) {
	p.w.locked(func() { yes = p.thawed != nil })
	return yes
}

// awaitThaw returns an error if the pod is dead.
func (p *pod) awaitThaw() (err error) {
	var thawed chan struct{}
	p.w.locked(func() { thawed = p.thawed })
	if thawed != nil {
		p.w.block(func() { <-thawed })
	}
	p.w.locked(func() {
		if p.isKilled {
			err = errKilled
		}
	})
	return err
}

// stop ends the pod as SIGTERM does, and checks the guarantee.
func (p *pod) stop() []Result {
	p.thaw()
	p.w.note("%s stops", p.volume.host)
	began := time.Now()
	p.handoff.EndAdoption()
	p.stopEngine()
	ctx, cancel := context.WithDeadline(context.Background(), began.Add(simStopTime))
	defer cancel()
	results := p.handoff.Stop(ctx)
	p.w.checkStop(p, results, began)
	p.w.locked(func() { p.isKilled = true })
	var err error
	p.w.block(func() { err = p.engine.Close() })
	p.w.must(err)
	p.w.remove(p)
	return results
}

// kill ends the pod as SIGKILL does, and checks the guarantee. It takes no time.
func (p *pod) kill() {
	p.w.note("%s is killed", p.volume.host)
	p.w.allowRevival()
	p.w.checkKill(p)
	p.w.locked(func() { p.isKilled = true })
	p.volume.disk = p.volume.disk.Kill()
	p.thaw()
	p.w.remove(p)
	p.w.env.start(&p.w.background, func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		p.handoff.Stop(ctx)
		p.stopEngine()
		_ = p.engine.Close() // Its disk is gone.
	})
}

// endpointSink is a pod's sink for an endpoint.
type endpointSink struct {
	endpoint *endpoint
	pod      *pod
}

func (s endpointSink) Close() error { return nil }

func (s endpointSink) Abilities() sinks.Abilities {
	return sinks.Abilities{OneByOne: s.pod.w.orderKey != ""}
}

func (s endpointSink) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	w := s.pod.w
	unreachable := sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Reason: "connection refused"})
	if s.pod.awaitThaw() != nil {
		return unreachable
	}
	w.mu.Lock()
	latency := s.endpoint.latency
	outcomes := unreachable
	if s.pod.isRefused {
		outcomes = sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Hold, Status: 401, Reason: "wrong token"})
	} else if !s.endpoint.isDown {
		outcomes = w.receiveLocked(s.endpoint, b)
	}
	w.mu.Unlock()
	w.pass(latency)
	return outcomes
}
