// Package chaos tests the whole pipeline under random faults. Producers and weir run as separate
// processes that are killed at random, and disks occasionally fill up. The destination is either a
// weida broker with consumers, which are also killed and cut off, or an HTTP endpoint that fails in
// several ways.
//
// At the end, a ledger checks that every acked record was processed or is still queued, under one
// id; that the poison records, and only they, are dead letters; and that every redelivery was marked.
package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/ledger"
)

// Options configures a run.
type Options struct {
	Weir      string // path of the weir binary
	Weida     string // path of the weida binary; if empty, weir delivers to an HTTP endpoint
	Dir       string // an empty directory
	For       time.Duration
	Producers int
	Consumers int // used only with a broker
	Rate      int // records per second, across all producers
	Bytes     int // payload size
	Seed      uint64
	DiskBytes int64 // size of each file system; 0 disables full-disk faults
	Out       io.Writer
}

const (
	minGap, maxGap     = 100 * time.Millisecond, 1500 * time.Millisecond
	minFault, maxFault = 200 * time.Millisecond, 4 * time.Second
	settleLimit        = 5 * time.Minute
	settlePoll         = 20 * time.Millisecond
	progressEvery      = time.Minute

	// numbersPerProducer is the range of record numbers reserved for each producer process.
	numbersPerProducer = 1_000_000_000
)

// weirConfig uses small sizes and short intervals, so that faults always hit work in progress.
const weirConfig = `shutdown_timeout = "5s"
fail_if_undelivered = false # The disk may be a tmpfs.
[wab]
segment_bytes = "1MiB"
min_free_bytes = 0
[drain]
batch_records = 100
linger = "2ms"
backoff_max = "1s"
hold_interval = "500ms"
`

// The subcommands that call Produce and Consume.
const (
	ProduceCommand = "chaos-produce"
	ConsumeCommand = "chaos-consume"
)

// run holds the state of a run.
type run struct {
	Options
	destination destination
	arrived     ledger.Arrived
	disk        *disk // weir's
	weir        *proc.Daemon
	producers   []*launch.Process
	started     int   // producers started so far; numbers their files
	counts      []int // injections per fault, indexed like faults()
}

// Run injects faults for o.For and prints the results. It returns an error if the ledger check
// fails.
func Run(ctx context.Context, o Options) (err error) {
	r := &run{Options: o}
	defer func() { err = errors.Join(err, r.close()) }()
	if r.disk, err = newDisk(filepath.Join(r.Dir, "weir"), r.DiskBytes); err != nil {
		return err
	}
	if !r.disk.mounted {
		fmt.Fprintln(r.Out, "skipped: full disks (they need root and --disk)")
	}
	if r.Weida != "" {
		r.destination = &brokerDestination{Options: o, arrived: &r.arrived, killWeir: r.killWeir}
	} else {
		r.destination = &httpDestination{arrived: &r.arrived, killWeir: r.killWeir}
	}
	ran, cancel := context.WithTimeout(ctx, o.For)
	defer cancel()
	ctx = context.WithoutCancel(ctx) // an interrupt stops the faults, but the ledger is still checked
	if err := r.start(ctx); err != nil {
		return err
	}
	if err := r.injectFaults(ran, rand.New(rand.NewPCG(o.Seed, 1))); err != nil {
		return err
	}
	for _, p := range r.producers {
		if err := p.Stop(); err != nil {
			return err
		}
	}
	r.producers = nil
	if err := r.settle(ctx); err != nil {
		return err
	}
	return r.finish(ctx)
}

func (r *run) start(ctx context.Context) error {
	if err := r.destination.start(ctx); err != nil {
		return err
	}
	if err := os.WriteFile(r.configFile(), []byte(weirConfig+r.destination.sink()), 0o600); err != nil {
		return fmt.Errorf("chaos: %w", err)
	}
	if err := r.startWeir(ctx); err != nil {
		return err
	}
	for range r.Producers {
		p, err := r.newProducer(ctx)
		if err != nil {
			return err
		}
		r.producers = append(r.producers, p)
	}
	return nil
}

func (r *run) configFile() string { return filepath.Join(r.Dir, "weir.toml") }
func (r *run) dataDir() string    { return filepath.Join(r.disk.dir, "data") }

func (r *run) startWeir(ctx context.Context) (err error) {
	r.weir, err = proc.StartUnder(ctx, r.destination.wrapper(), r.Weir, r.dataDir(), "--config", r.configFile(),
		"--log-level", "error")
	return err
}

func (r *run) newProducer(ctx context.Context) (*launch.Process, error) {
	r.started++
	return proc.StartSelf(ctx, nil, r.Out, ProduceCommand, "--socket", filepath.Join(r.dataDir(), "weir.sock"),
		"--acked", filepath.Join(r.Dir, fmt.Sprintf("acked-%d", r.started)),
		"--first", strconv.Itoa(r.started*numbersPerProducer), "--rate", strconv.Itoa(r.Rate/r.Producers),
		"--bytes", strconv.Itoa(r.Bytes))
}

// close kills any processes left after a failure, and removes the disks and the network.
func (r *run) close() error {
	for _, c := range r.producers {
		_ = c.Kill() // it may already have exited
	}
	if r.weir != nil && r.weir.Process != nil {
		_ = r.weir.Kill()
	}
	var errs []error
	if r.destination != nil {
		errs = append(errs, r.destination.close())
	}
	if r.disk != nil {
		errs = append(errs, r.disk.close())
	}
	return errors.Join(errs...)
}

// settle waits for the pipeline to drain after the last fault.
func (r *run) settle(ctx context.Context) error {
	for until := time.Now().Add(settleLimit); ; time.Sleep(settlePoll) {
		backlog, err := r.weir.Backlog(ctx)
		if err != nil {
			return err
		}
		waiting, err := r.destination.waiting(ctx)
		if err != nil {
			return err
		}
		if backlog == 0 && waiting == 0 {
			if backlog, err = r.parked(ctx); err != nil || backlog == 0 {
				return err
			}
		}
		if time.Now().After(until) {
			return fmt.Errorf("chaos: %v after the last fault, %d records remain in weir and %d downstream",
				settleLimit, backlog, waiting)
		}
	}
}

func (r *run) exportLetters(ctx context.Context) ([]byte, error) {
	var stderr bytes.Buffer
	export := exec.CommandContext(ctx, r.Weir, "deadletter", "export", "--config", r.configFile(), "--data-dir", r.dataDir())
	export.Stderr = &stderr
	letters, err := export.Output()
	if err != nil {
		return nil, fmt.Errorf("chaos: export the dead letters: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return letters, nil
}

// parked returns how many good records weir has parked and will retry.
func (r *run) parked(ctx context.Context) (n int64, err error) {
	letters, err := r.exportLetters(ctx)
	for line := range bytes.Lines(letters) {
		var letter struct {
			State   string `json:"state"`
			Payload []byte `json:"payload_base64"`
		}
		if err := json.Unmarshal(line, &letter); err != nil {
			return 0, fmt.Errorf("chaos: read a dead letter: %w", err)
		}
		if number, err := numberOf(letter.Payload); letter.State == "parked" && err == nil && !isPoison(number) {
			n++
		}
	}
	return n, err
}

// finish stops all processes, checks the ledger and prints it.
func (r *run) finish(ctx context.Context) error {
	weir := r.weir
	r.weir = nil
	if err := weir.Stop(); err != nil {
		return err
	}
	dropped, err := r.destination.stop(ctx)
	if err != nil {
		return err
	}
	letters, err := r.exportLetters(ctx)
	if err != nil {
		return err
	}
	var sent ledger.Sent
	if err := errors.Join(r.arrived.ReadDeadLetters(letters, nil), readLogs(r.Dir, &sent, &r.arrived)); err != nil {
		return err
	}
	v := ledger.Balance(&sent, &r.arrived)
	return errors.Join(r.print(v, dropped), check(v, slices.Max(r.counts) > 0 || r.For < 2*maxGap))
}

func (r *run) print(v ledger.Result, dropped int) error {
	w := tabwriter.NewWriter(r.Out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(w, "seed\t%d\t\n", r.Seed)
	for i, f := range r.faults() {
		fmt.Fprintf(w, "%s\t%d\t\n", f.name, r.counts[i])
	}
	for _, row := range []struct {
		name string
		n    int
	}{
		{"acked by weir", v.Acked},
		{"processed", v.Delivered},
		{"queued downstream", v.Kept},
		{"dead letters", v.Dead},
		{"duplicates dropped by id, at least", dropped},
		{"redelivered, marked", v.Marked},
		{"redelivered, unmarked, after a full store", v.Excused},
		{"redelivered, unmarked", len(v.Unmarked)},
		{"processed under a second id", v.Copies},
		{"lost", len(v.Lost)},
	} {
		fmt.Fprintf(w, "%s\t%d\t\n", row.name, row.n)
	}
	return w.Flush()
}

// check returns an error for each violated guarantee. It also fails a run that proves nothing,
// because no records got through or enoughFaults is false.
func check(v ledger.Result, enoughFaults bool) error {
	if v.Acked == 0 || v.Delivered == 0 || !enoughFaults {
		return errors.Join(v.Err(),
			errors.New("chaos: inconclusive run: no records got through, or no fault was injected"))
	}
	return v.Err()
}
