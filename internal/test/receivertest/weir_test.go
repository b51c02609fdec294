package receivertest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// daemon is a weir process that delivers to a receiver, plus the records sent to it and acked.
type daemon struct {
	*launchtest.Weir

	t     *testing.T
	first int // offset added to this scenario's record numbers

	sent    ledger.Sent // a record's name is its number
	numbers sync.Map    // the name of each payload
	pushed  int         // belongs to the goroutine of load until that ends

	samples []sample
}

// sample is the delivered count at a point in time.
type sample struct {
	at        time.Time
	delivered int64
}

// documented returns the first configuration in a section of docs/sinks/presets.md.
func documented(t *testing.T, section string) string {
	t.Helper()
	return markdown.Read(t, "../../../docs/sinks/presets.md").Section(section).Code("toml")[0]
}

// anyAddress matches the example address in a documented configuration.
var anyAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// startWeir starts weir with config, pointed at the receiver at address.
func startWeir(t *testing.T, config, address string) *daemon {
	t.Helper()
	var env []string
	if *long == "" { // the defaults are for outages of minutes and hours
		env = []string{"WEIR_DRAIN_BACKOFF_MAX=1s", "WEIR_DRAIN_HOLD_INTERVAL=1s"}
	}
	d := &daemon{Weir: launchtest.NewWeir(t, filepath.Join(t.TempDir(), "data"), env...), t: t}
	d.Args = []string{"--config", sinktest.File(t, anyAddress.ReplaceAllString(config, address))}
	d.Start()
	return d
}

// readDeadLetters adds the daemon's dead letters to a ledger.
func (d *daemon) readDeadLetters(to *ledger.Arrived) {
	d.t.Helper()
	export, err := d.Command("deadletter", "export").Output()
	if err == nil {
		err = to.ReadDeadLetters(export, func(payload []byte) string {
			name, _ := d.numbers.LoadOrStore(string(payload), string(payload))
			return name.(string)
		})
	}
	if err != nil {
		d.t.Fatalf("export the dead letters: %v", err)
	}
}

// load pushes rate records per second, numbered from 0, until end is called. end waits until every
// record has an outcome.
func (d *daemon) load(rate int, record func(n int) (payload string, bad bool)) (end func() error) {
	p := weir.NewProducer(weir.ProducerOptions{Path: d.Socket})
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for n, started := 0, time.Now(); ; {
			select {
			case <-stop:
				return
			case <-tick.C:
			}
			for due := int(time.Since(started).Seconds() * float64(rate)); n < due; n++ {
				payload, bad := record(n)
				d.push(p, n, payload, bad)
			}
		}
	})
	end = sync.OnceValue(func() error {
		close(stop)
		wg.Wait()
		return p.Close(d.t.Context())
	})
	d.t.Cleanup(func() { _ = end() }) // in case the test fails before calling end
	return end
}

// push sends one record, and notes it and its ack in the ledger.
func (d *daemon) push(p *weir.Producer, n int, payload string, bad bool) {
	name := strconv.Itoa(d.first + n)
	d.numbers.Store(payload, name)
	d.pushed++
	if bad {
		d.sent.SendBad(name)
	} else {
		d.sent.Send(name)
	}
	// If Send fails, the record is never acked, which reconcile reports.
	_ = p.Send(d.t.Context(), []byte(payload), func(o weir.Outcome) {
		if o.State == weir.Acked {
			d.sent.Ack(name, "")
		}
	})
}

// awaitAcks returns when n more records are acked.
func (d *daemon) awaitAcks(n int) {
	d.t.Helper()
	want := d.sent.AckedCount() + n
	d.await(fmt.Sprint(n, " more acks"), func(launch.Status) bool { return d.sent.AckedCount() >= want })
}

// await polls the daemon's status, recording samples, until done returns true.
func (d *daemon) await(what string, done func(launch.Status) bool) {
	d.t.Helper()
	d.AwaitProgress(what, 100*time.Millisecond, func(st launch.Status) bool {
		d.samples = append(d.samples, sample{time.Now(), st.Shards[0].Drain.Delivered})
		return done(st)
	})
}
