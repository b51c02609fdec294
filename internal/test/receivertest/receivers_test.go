package receivertest

import (
	"flag"
	"strconv"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/testtier"
)

var receivers = []struct {
	name    string
	section string // the section of docs/sinks/presets.md that has its configuration
	start   func(testing.TB) *Receiver
}{
	{"OpenSearch", "Elasticsearch and OpenSearch", OpenSearch},
	{"VictoriaLogs", "VictoriaLogs", VictoriaLogs},
	{"OpenTelemetry Collector", "OpenTelemetry Collector", Collector},
	{"ClickHouse", "ClickHouse over HTTP", ClickHouse},
	{"InfluxDB", "InfluxDB", InfluxDB},
	{"nginx", "nginx with WebDAV", Nginx},
	{"Flask", "A web application", Flask},
	{"Loki", "Loki", Loki},
	{"Splunk", "Splunk", Splunk},
	{"Datadog", "Datadog", Datadog},
}

// scenarios lists the faults applied to a receiver while weir gets records at a constant rate.
var scenarios = []scenario{
	{name: "good"},
	{name: "one bad", bad: 1},
	{name: "restart", fault: stop, heal: restart},
	{name: "outage", fault: stop, heal: restart, lasts: true},
	{name: "rejects all", fault: func(r *Receiver) { r.Break() }, heal: func(r *Receiver) { r.Mend() }, lasts: true},
	{
		name: "50,000, ten bad, restart", bad: 10, fault: stop, heal: restart,
		load: loadProfile{rate: 1000, before: 25, after: 25},
	},
}

type scenario struct {
	name        string
	bad         int             // number of invalid records, sent mid-run
	fault, heal func(*Receiver) // nil if there is no fault
	lasts       bool            // time passes between fault and heal
	load        loadProfile     // overrides the default load; requires -long
}

func stop(r *Receiver)    { r.Stop() }
func restart(r *Receiver) { r.Restart() }

// loadProfile is a rate in records per second and the seconds of load before, during and after the
// fault.
type loadProfile struct{ rate, before, outage, after int }

var (
	small = loadProfile{rate: 100, before: 1, outage: 3, after: 1}
	large = loadProfile{rate: 100, before: 15, outage: 60, after: 30}

	long = flag.String("long", "", "let outages last a minute, print the table and draw the plot into this `file`")
)

// maxRecords is more than a scenario sends.
const maxRecords = 1_000_000

// TestNothingIsLostAtReceivers runs each scenario against each receiver. The receiver must end up
// with every acked record except the bad ones, which must be the only dead letters.
func TestNothingIsLostAtReceivers(t *testing.T) {
	testtier.Full(t)
	launchtest.Build(t, "cmd/weir") // before any server runs and competes for the CPU
	load, results := small, newReport()
	if *long != "" {
		load = large
		t.Cleanup(func() { results.write(t, *long) }) // after all parallel subtests
	}
	for _, receiver := range receivers {
		t.Run(receiver.name, func(t *testing.T) {
			t.Parallel()
			config := documented(t, receiver.section)
			// The scenarios share a server: some take longer to start than a scenario does.
			r := receiver.start(t)
			for i, s := range scenarios {
				t.Run(s.name, func(t *testing.T) {
					load := load
					if s.load.rate > 0 {
						if *long == "" {
							t.Skip("takes minutes: make receivers")
						}
						load = s.load
					}
					d := startWeir(t, config, r.Address+r.Path)
					d.first = i * maxRecords
					started, ended := s.run(d, r, load)
					results.add(receiver.name, s.name, d.reconcile(t, r, s.bad), d.curve(started, ended))
				})
			}
		})
	}
}

// run pushes records before, during and after the fault, and waits until all are delivered. It
// returns the start and end of the fault.
func (s scenario) run(d *daemon, r *Receiver, load loadProfile) (started, ended time.Time) {
	middle := load.rate * load.before
	end := d.load(load.rate, func(n int) (payload string, bad bool) {
		if offset := n - middle; offset >= 0 && offset < s.bad*100 && offset%100 == 0 {
			return r.Bad(d.first + n), true
		}
		return r.Record(d.first + n), false
	})
	d.awaitAcks(middle)
	if s.fault != nil {
		started = time.Now()
		s.fault(r)
		if s.lasts {
			d.awaitAcks(load.rate * load.outage)
		}
		s.heal(r)
		ended = time.Now()
	}
	d.awaitAcks(load.rate * load.after)
	if err := end(); err != nil {
		d.t.Error(err)
	}
	// Also wait for the good records that weir has parked.
	d.await("delivery of all records", func(st launch.Status) bool {
		return st.Backlog == 0 && st.Dead.Records <= int64(s.bad)
	})
	return started, ended
}

// reconcile compares the acked records with those that the receiver stored, and with the dead
// letters, of which there must be bad.
func (d *daemon) reconcile(t *testing.T, r *Receiver, bad int) ledger.Result {
	t.Helper()
	var arrived ledger.Arrived
	for _, n := range r.Stored() {
		if n >= d.first && n < d.first+maxRecords { // ignore records of other scenarios
			arrived.Deliver(strconv.Itoa(n), ledger.Delivery{})
		}
	}
	d.readDeadLetters(&arrived)
	got := ledger.Balance(&d.sent, &arrived)
	t.Log(got)
	if err := got.Err(); err != nil {
		t.Error(err)
	}
	if got.Acked != d.pushed || got.Dead != bad {
		t.Errorf("%v; want %d acked and %d dead letters", got, d.pushed, bad)
	}
	return got
}
