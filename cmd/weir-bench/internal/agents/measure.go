package agents

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/test/launch"
)

// Load says what an agent is given.
type Load struct {
	Name string
	// Backlog is the number of lines in a file that is there before the agent starts.
	Backlog int
	// Senders send OTLP requests of Records records. Without senders, the input is a file.
	Senders, Records int
	// Pushes means that one producer pushes to the socket instead.
	Pushes bool
	// Steady loads have Rate records a second, and are reported by the second.
	Steady bool
	Rate   int
	// IdleFiles is the number of further files, which do not change.
	IdleFiles int
	// Distance is how long the receiver takes to answer.
	Distance time.Duration
	// Copies is how often each record is expected, if more than once.
	Copies int
}

// Takes reports whether a has a way in for l.
func (a Agent) Takes(l Load) bool { return a.config(l) != "" }

func (a Agent) config(l Load) string {
	if l.Pushes {
		return a.Socket
	}
	if l.Senders > 0 {
		return a.OTLP
	}
	return a.File
}

// Options are the same for all measurements of a run.
type Options struct {
	Bytes int // of a record
	// Duration is how long records are sent. Delivery may take three times as long; the rate of an
	// agent that needs more is that of what has arrived by then.
	Duration time.Duration
}

// run is one measurement.
type run struct {
	Load
	Options
	dir, address string
	receiver     *receiver
	client       *weir.Client // connects when it is first used
	process      *launch.Process
	written      int64 // to the disk, before the measurement
}

// Measure runs a in the empty directory dir, and gives it l. The sample has the records that were
// delivered, and their delays.
func Measure(ctx context.Context, dir string, a Agent, l Load, o Options) (s report.Sample, err error) {
	r := &run{Load: l, Options: o, dir: dir}
	if r.receiver, err = newReceiver(l.Distance); err != nil {
		return s, err
	}
	defer r.receiver.close()
	r.client = weir.New(weir.Options{Path: r.socket()})
	defer r.client.Close()
	if err := r.writeFiles(); err != nil {
		return s, err
	}
	if err := r.start(ctx, a); err != nil {
		return s, err
	}
	defer r.process.End(os.Kill)
	var before proc.Activity
	sent, least := int64(l.Backlog), time.Duration(0)
	if l.Backlog == 0 {
		if before, err = r.warmUp(ctx); err != nil {
			return s, err
		}
		if sent, err = r.feed(ctx); err != nil {
			return s, err
		}
		least = o.Duration
	}
	sent *= int64(max(l.Copies, 1))
	for end := time.Now().Add(3*o.Duration - least); r.receiver.count.Load() < sent && ctx.Err() == nil; {
		if time.Sleep(time.Millisecond); time.Now().After(end) && r.receiver.count.Load() > 0 {
			break
		} else if time.Since(end) > launch.Timeout {
			return s, fmt.Errorf("nothing arrived; see the agent's output:\n%s", r.output())
		}
	}
	return r.sample(before, least)
}

func (r *run) path(file int) string { return filepath.Join(r.dir, "in", strconv.Itoa(file)+".log") }

func (r *run) output() string {
	text, _ := os.ReadFile(filepath.Join(r.dir, "output")) // only for an error message
	return string(text)
}

func (r *run) writeFiles() error {
	err := os.Mkdir(filepath.Dir(r.path(0)), 0o700)
	if err == nil {
		err = writeLines(r.path(0), 0, r.Backlog, r.Bytes)
	}
	for i := 1; i <= r.IdleFiles && err == nil; i++ {
		err = writeLines(r.path(i), i, 1, r.Bytes)
	}
	syscall.Sync() // keep these writes out of the agent's syncs
	return err
}

func (r *run) start(ctx context.Context, a Agent) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	r.address = l.Addr().String()
	port := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	own, config := filepath.Join(r.dir, "agent"), filepath.Join(r.dir, "config"+a.Suffix)
	text := strings.NewReplacer("@DIR", own, "@FILES", filepath.Join(r.dir, "in", "*.log"), "@IN", port,
		"@HTTP", strconv.Itoa(r.receiver.http.Port), "@TCP", strconv.Itoa(r.receiver.tcp.Port),
	).Replace(a.config(r.Load))
	if err := errors.Join(l.Close(), os.Mkdir(own, 0o700), os.WriteFile(config, []byte(text), 0o600)); err != nil {
		return err
	}
	r.receiver.restart()
	cmd := exec.CommandContext(ctx, a.Command[0], slices.Concat(a.Command[1:], []string{config})...)
	r.process, err = launch.StartLogged(cmd, filepath.Join(r.dir, "output"))
	return err
}

// warmUp waits until a first record and those of the idle files have arrived, and the agent has had
// time to finish its start. It returns what the agent has used so far.
func (r *run) warmUp(ctx context.Context) (proc.Activity, error) {
	err := r.sendFirst(ctx)
	if err == nil {
		err = r.process.Await("the first records", launch.Poll, launch.Timeout, func() bool {
			return r.receiver.count.Load() >= int64((1+r.IdleFiles)*max(r.Copies, 1))
		})
	}
	if err != nil {
		return proc.Activity{}, err
	}
	time.Sleep(r.Duration / 3)
	syscall.Sync()
	r.written = proc.WrittenTo(r.dir)
	r.receiver.restart()
	return proc.ActivityOf(r.process.PID())
}

func (r *run) socket() string { return filepath.Join(r.dir, "agent", "data", "weir.sock") }

// sendFirst sends one record, as soon as the agent can take it.
func (r *run) sendFirst(ctx context.Context) error {
	sendTo := func(network, address string, s send) error {
		listens := func() bool { return launch.Listens(network, address) }
		if err := r.process.Await("connections", launch.Poll, launch.Timeout, listens); err != nil {
			return err
		}
		_, err := s()
		return err
	}
	switch {
	case r.Pushes:
		return sendTo("unix", r.socket(), pushTo(ctx, r.client, r.Bytes))
	case r.Senders > 0:
		return sendTo("tcp", r.address, postTo(r.address, 1, r.Bytes))
	}
	return writeLines(r.path(0), 0, 1, r.Bytes)
}

// feed sends records for Duration, and returns how many the agent took.
func (r *run) feed(ctx context.Context) (int64, error) {
	if r.Steady && r.Rate == 0 {
		time.Sleep(r.Duration)
		return 0, nil
	}
	sent, err := load.Parallel(max(r.Senders, 1), func() (load.Result, error) {
		if r.Pushes {
			return repeat(ctx, pushTo(ctx, r.client, r.Bytes), r.Rate, r.Duration)
		}
		if r.Senders > 0 {
			return repeat(ctx, postTo(r.address, r.Records, r.Bytes), r.Rate/r.Senders, r.Duration)
		}
		f, err := os.OpenFile(r.path(0), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return load.Result{}, err
		}
		sent, err := repeat(ctx, appendTo(f, r.Bytes), r.Rate, r.Duration)
		return sent, errors.Join(err, f.Close())
	})
	return sent.Records, err
}

func (r *run) sample(before proc.Activity, least time.Duration) (report.Sample, error) {
	s := report.Sample{Result: r.receiver.result(least)}
	after, err := proc.ActivityOf(r.process.PID())
	usage, usageErr := proc.UsageOf(r.process.PID())
	s.CPU, s.PeakRSS = after.CPU-before.CPU, usage.PeakRSS
	if r.Steady {
		s.Steady = &report.Steady{Wakeups: after.Wakeups - before.Wakeups, Written: proc.WrittenTo(r.dir) - r.written}
		s.Steady.RSS = usage.RSS
	}
	return s, errors.Join(err, usageErr)
}
