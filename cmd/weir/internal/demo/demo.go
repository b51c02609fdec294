package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"text/tabwriter"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/ledger"
)

const (
	producers = 4
	outage    = 3 * time.Second
	poll      = 20 * time.Millisecond
)

// demo is one run: a directory, an endpoint, a daemon and the producers' acks.
type demo struct {
	binary   string
	dir      string
	endpoint string
	out      io.Writer
	receiver *launch.Process
	daemon   *launch.Process

	sent ledger.Sent
}

func run(ctx context.Context, binary string, records int, out io.Writer) error {
	dir, err := os.MkdirTemp(".", "demo-data-")
	if err != nil {
		return err
	}
	endpoint, err := launch.FreeAddress()
	if err != nil {
		return err
	}
	d := &demo{binary: binary, dir: dir, endpoint: endpoint, out: out}
	defer d.killAll()
	if err := d.play(ctx, records); err != nil {
		return fmt.Errorf("%w (its files are in %s)", err, dir)
	}
	return os.RemoveAll(dir)
}

func (d *demo) socket() string { return filepath.Join(d.dir, "data", "weir.sock") }

func (d *demo) say(format string, args ...any) { fmt.Fprintf(d.out, format+"\n", args...) }

func (d *demo) start(ctx context.Context, log string, args ...string) (*launch.Process, error) {
	return launch.StartLogged(exec.CommandContext(ctx, d.binary, args...), filepath.Join(d.dir, log))
}

func (d *demo) startReceiver(ctx context.Context) (err error) {
	d.receiver, err = d.start(ctx, "receiver.log", "receive", "--listen", d.endpoint, "--out",
		filepath.Join(d.dir, "received.jsonl"))
	return err
}

func (d *demo) startDaemon(ctx context.Context) (err error) {
	d.daemon, err = d.start(ctx, "weir.log", "run", "--data-dir", filepath.Join(d.dir, "data"), "--admin", "",
		"--sink", "http", "--sink-url", "http://"+d.endpoint+"/")
	return err
}

// play runs the scenario: producers push while weir is killed twice and the endpoint goes down for
// a while.
func (d *demo) play(ctx context.Context, records int) error {
	if err := errors.Join(d.startReceiver(ctx), d.startDaemon(ctx)); err != nil {
		return err
	}
	d.say("pushing %d records from %d producers", records, producers)
	pushed := make(chan error, 1)
	go func() { pushed <- d.produce(ctx, records) }()
	back := make(chan error, 1)
	steps := []struct {
		at int
		do func() error
	}{
		{records / 4, func() error { return d.killDaemon(ctx) }},
		{records / 2, func() error { go func() { back <- d.interruptReceiver(ctx) }(); return nil }},
		{records * 3 / 4, func() error { return d.killDaemon(ctx) }},
	}
	for _, s := range steps {
		if err := await(ctx, func() bool { return d.sent.AckedCount() >= s.at }); err != nil {
			return fmt.Errorf("waiting for ack %d: %w", s.at, err)
		}
		if err := s.do(); err != nil {
			return err
		}
	}
	if err := errors.Join(<-pushed, <-back); err != nil {
		return err
	}
	d.say("all records are acked; waiting for the last deliveries")
	if err := await(ctx, d.deliveredAll); err != nil {
		return errors.Join(d.report(records), err)
	}
	return d.report(records)
}

func await(ctx context.Context, done func() bool) error {
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (d *demo) killDaemon(ctx context.Context) error {
	d.say("SIGKILL to weir at %d acks", d.sent.AckedCount())
	if err := d.daemon.Kill(); err != nil {
		return err
	}
	return d.startDaemon(ctx)
}

func (d *demo) interruptReceiver(ctx context.Context) error {
	d.say("stopping the endpoint for %v at %d acks", outage, d.sent.AckedCount())
	if err := d.receiver.Stop(); err != nil {
		return err
	}
	select {
	case <-time.After(outage):
	case <-ctx.Done():
		return ctx.Err()
	}
	return d.startReceiver(ctx)
}

// produce pushes all records. It has no retry code: the producers resend by themselves.
func (d *demo) produce(ctx context.Context, records int) error {
	errs := make([]error, producers)
	var wg sync.WaitGroup
	for i := range producers {
		wg.Go(func() { errs[i] = produce(ctx, d.socket(), &d.sent, i, records, producers) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// produce pushes the records first, first+step and so on, below end.
func produce(ctx context.Context, socket string, sent *ledger.Sent, first, end, step int) error {
	// Use small batches, so that the kills interrupt many of them.
	p := weir.NewProducer(weir.ProducerOptions{
		Path: socket, BatchRecords: 5, Queue: 8, MaxBackoff: 200 * time.Millisecond,
	})
	var err, failed error // the callbacks set failed, and have all run when Close returns
	for seq := first; seq < end && err == nil; seq += step {
		record := logLine(seq)
		sent.Send(record)
		err = p.Send(ctx, []byte(record), func(o weir.Outcome) {
			if failed = cmp.Or(failed, o.Err); o.State == weir.Acked {
				sent.Ack(record, "")
			}
		})
	}
	err = errors.Join(err, p.Close(ctx))
	return errors.Join(err, failed)
}

// logLine returns a record that looks like a web server's log line.
func logLine(seq int) string {
	paths := []string{"/", "/cart", "/login", "/search?q=weir", "/orders/1742"}
	status := []int{200, 200, 200, 304, 404, 500}
	return fmt.Sprintf(`{"seq":%d,"time":%q,"method":"GET","path":%q,"status":%d,"ms":%d}`, seq,
		time.Now().UTC().Format(time.RFC3339Nano),
		paths[seq%len(paths)], status[seq%len(status)], seq%97)
}

// balance compares the acks with the endpoint's file and weir's dead letters.
func (d *demo) balance() (ledger.Result, error) {
	var arrived ledger.Arrived
	text, err := os.ReadFile(filepath.Join(d.dir, "received.jsonl"))
	if err != nil {
		return ledger.Result{}, err
	}
	export, err := exec.Command(d.binary, "deadletter", "export", "--data-dir", filepath.Join(d.dir, "data")).Output()
	err = errors.Join(err, arrived.ReadLines(text), arrived.ReadDeadLetters(export, nil))
	return ledger.Balance(&d.sent, &arrived), err
}

type receiverStats struct {
	Received int64 `json:"received"`
	Stored   int64 `json:"stored"`
	Repeats  int64 `json:"repeats"`
}

func (d *demo) stats() (st receiverStats, err error) {
	resp, err := http.Get("http://" + d.endpoint + "/stats")
	if err != nil {
		return st, err
	}
	defer resp.Body.Close()
	return st, json.NewDecoder(resp.Body).Decode(&st)
}

// deliveredAll reports whether the endpoint has every acked record.
func (d *demo) deliveredAll() bool {
	st, err := d.stats()
	if err != nil || st.Stored < int64(d.sent.AckedCount()) {
		return false
	}
	got, err := d.balance()
	return err == nil && len(got.Lost) == 0
}

// report prints the totals, and fails if the ledger does not balance.
func (d *demo) report(records int) error {
	got, err := d.balance()
	if err != nil {
		return err
	}
	st, err := d.stats()
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(d.out, 0, 0, 2, ' ', tabwriter.AlignRight)
	for _, row := range []struct {
		name string
		n    int64
	}{
		{"pushed", int64(records)},
		{"acked", int64(d.sent.AckedCount())},
		{"delivered", int64(got.Delivered)},
		{"duplicates dropped", st.Repeats},
		{"stored twice", st.Stored - int64(got.Delivered)},
		{"lost", int64(len(got.Lost))},
	} {
		fmt.Fprintf(w, "%s\t%d\t\n", row.name, row.n)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if got.Acked != records {
		return fmt.Errorf("only %d of %d records were acked", got.Acked, records)
	}
	return got.Err()
}

// killAll stops the processes that this run started.
func (d *demo) killAll() {
	for _, p := range []*launch.Process{d.daemon, d.receiver} {
		if p != nil {
			_ = p.Stop() // it may have exited already
		}
	}
}
