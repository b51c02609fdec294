//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/wab/wabtest/disktest"
)

// rig is a weir with its producers, its endpoint and a ledger. The sockets are outside the data
// directory, so disk faults do not affect them.
type rig struct {
	t   testing.TB
	dir string // the data directory as the daemon sees it
	// socketDir holds the sockets.
	socketDir string
	binary    string // defaults to the weir under test
	env       []string
	end       *endpoint
	pad       int // payloads are padded with up to 19*pad bytes

	p      *daemonProcess
	faulty atomic.Bool // a fault is active

	mu    sync.Mutex
	acked map[string]bool // by payload; true if acked during a fault
}

// endpoint stores records by id while it is up, and responds with 503 while it is down.
type endpoint struct {
	*httptest.Server
	up atomic.Bool

	mu             sync.Mutex
	records        map[string]string   // payload by id
	copies         map[string][]string // ids by payload
	conflictingIDs []string            // ids that arrived with two different payloads
}

func newEndpoint(t testing.TB) *endpoint {
	e := &endpoint{records: map[string]string{}, copies: map[string][]string{}}
	e.Server = httptest.NewServer(e)
	t.Cleanup(e.Close)
	return e
}

// ServeHTTP implements http.Handler for sink.http.format = "json".
func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var batch struct {
		Records []struct {
			ID      string
			Payload []byte
		}
	}
	// Check up first: decoding is slow under the race detector, and an outage causes many retries.
	if !e.up.Load() || json.NewDecoder(r.Body).Decode(&batch) != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, rec := range batch.Records {
		payload := string(rec.Payload)
		if old, ok := e.records[rec.ID]; !ok {
			e.records[rec.ID] = payload
			e.copies[payload] = append(e.copies[payload], rec.ID)
		} else if old != payload {
			e.conflictingIDs = append(e.conflictingIDs, rec.ID)
		}
	}
}

// has returns the number of distinct ids delivered with this payload.
func (e *endpoint) has(payload string) int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.copies[payload])
}

// rigEnv configures small files and fast retries.
var rigEnv = []string{
	"WEIR_WAB_SEGMENT_BYTES=256KiB", "WEIR_WAB_MAX_BYTES=64MiB", "WEIR_WAB_MIN_FREE_BYTES=0",
	"WEIR_DRAIN_BACKOFF_MIN=5ms", "WEIR_DRAIN_BACKOFF_MAX=50ms", "WEIR_DRAIN_LINGER=1ms",
	"WEIR_DRAIN_BATCH_RECORDS=200",
	"WEIR_SINK=http", "WEIR_SINK_HTTP_FORMAT=json",
}

// newRig returns a rig for a data directory that need not exist yet. Its endpoint is down.
func newRig(t testing.TB, dir string, env ...string) *rig {
	socketDir, err := os.MkdirTemp("", "weir") // short, since a socket path is limited to 107 bytes
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(socketDir) })
	r := &rig{
		t: t, dir: dir, socketDir: socketDir, binary: binary, end: newEndpoint(t), pad: 2, acked: map[string]bool{},
	}
	r.env = append(append(os.Environ(), rigEnv...), env...)
	r.env = append(r.env, "WEIR_DATA_DIR="+dir, "WEIR_SOCKET="+r.socket(),
		"WEIR_ADMIN_SOCKET="+r.adminSocket(), "WEIR_SINK_URL="+r.end.URL)
	return r
}

func (r *rig) socket() string      { return filepath.Join(r.socketDir, "weir.sock") }
func (r *rig) adminSocket() string { return filepath.Join(r.socketDir, "admin.sock") }

// daemonProcess is a run of the binary.
type daemonProcess struct {
	cmd   *exec.Cmd
	log   *lockedBuffer
	ready chan struct{} // closed on READY=1
	ended chan struct{} // closed when the process has exited
}

// errExited is returned by start if the daemon exits before it is ready.
var errExited = errors.New("the daemon exited")

// spawn starts the daemon without waiting for it.
func (r *rig) spawn() *daemonProcess {
	r.t.Helper()
	notify := filepath.Join(r.socketDir, "notify")
	if err := os.Remove(notify); err != nil && !errors.Is(err, os.ErrNotExist) {
		r.t.Fatal(err)
	}
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: notify, Net: "unixgram"})
	if err != nil {
		r.t.Fatal(err)
	}
	p := &daemonProcess{log: &lockedBuffer{}, ready: make(chan struct{}), ended: make(chan struct{})}
	p.cmd = exec.Command(r.binary, "run", "--admin", "")
	p.cmd.Env, p.cmd.Stderr = append(r.env, "NOTIFY_SOCKET="+notify), p.log
	if err := p.cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	go func() {
		b := make([]byte, 256)
		for n, err := conn.Read(b); err == nil; n, err = conn.Read(b) {
			if string(b[:n]) == "READY=1" {
				close(p.ready)
			}
		}
	}()
	go func() {
		_ = p.cmd.Wait() // the result is in ProcessState
		conn.Close()
		close(p.ended)
	}()
	r.t.Cleanup(func() { p.end(syscall.SIGKILL) })
	r.p = p
	return p
}

// end sends a signal, waits for the process to exit and returns its status.
func (p *daemonProcess) end(sig syscall.Signal) int {
	_ = p.cmd.Process.Signal(sig) // it may have exited already
	<-p.ended
	return p.cmd.ProcessState.ExitCode()
}

// failHung kills a hung daemon and fails the test with its goroutine dump.
func (r *rig) failHung(what string) {
	r.t.Helper()
	_ = r.p.cmd.Process.Signal(syscall.SIGQUIT) // it may have exited already
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	select {
	case <-r.p.ended:
	case <-limit.C: // blocked on the disk inside the kernel
	}
	text := r.p.log.String()
	r.t.Fatalf("hang: %s within %v\n%s", what, waitTimeout, text[:min(len(text), 20_000)])
}

// start starts the daemon and waits until it is ready. On failure it returns errExited with the
// daemon's log.
func (r *rig) start() error {
	r.t.Helper()
	p := r.spawn()
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	select {
	case <-p.ready:
		return nil
	case <-p.ended:
		return fmt.Errorf("%w: %s", errExited, strings.TrimSpace(p.log.String()))
	case <-limit.C:
		r.failHung("the daemon did not become ready")
		return nil
	}
}

// mustStart fails the test if the daemon does not start.
func (r *rig) mustStart() {
	r.t.Helper()
	if err := r.start(); err != nil {
		r.t.Fatal(err)
	}
}

// stop stops the daemon with SIGTERM and returns its exit status.
func (r *rig) stop() int {
	r.t.Helper()
	_ = r.p.cmd.Process.Signal(syscall.SIGTERM) // it may have exited already
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	select {
	case <-r.p.ended:
	case <-limit.C:
		r.failHung("the daemon did not stop")
	}
	return r.p.cmd.ProcessState.ExitCode()
}

// payloads numbers the payloads of all rigs.
var payloads atomic.Int64

// push sends one batch of new records, adds the acks to the ledger and returns their number.
func (r *rig) push(ctx context.Context, c *weir.Client, tier weir.Durability, n int) (int, error) {
	batch := make([][]byte, n)
	for i := range batch {
		batch[i] = fmt.Appendf(nil, "record %d %s", payloads.Add(1), strings.Repeat("x", i%20*r.pad))
	}
	during := r.faulty.Load()
	answers, err := c.PushBatch(ctx, tier, batch)
	during = during || r.faulty.Load()
	count := 0
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, ok := range answers {
		if ok {
			r.acked[string(batch[i])] = during
			count++
		}
	}
	return count, err
}

// mustPush pushes n durable records, which must all be acked.
func (r *rig) mustPush(n int) {
	r.t.Helper()
	c := weir.New(weir.Options{Path: r.socket()})
	defer c.Close()
	for n > 0 {
		batch := min(n, 500)
		if got, err := r.push(r.t.Context(), c, weir.Durable, batch); err != nil || got < batch {
			r.t.Fatalf("push of %d records: %d acked, %v", batch, got, err)
		}
		n -= batch
	}
}

// load has three producers push n batches each, in both tiers, and waits for all replies.
func (r *rig) load(n int) { r.loadIn(n, weir.Buffered) }

// loadIn is like load, but uses the given tier for every fifth batch.
func (r *rig) loadIn(n int, fifth weir.Durability) {
	var producers sync.WaitGroup
	for range 3 {
		producers.Go(func() {
			c := weir.New(weir.Options{Path: r.socket(), Timeout: waitTimeout})
			defer c.Close()
			for i := range n {
				tier := weir.Durable
				if i%5 == 4 {
					tier = fifth
				}
				_, _ = r.push(r.t.Context(), c, tier, 1+i%20) // without an ack nothing is promised
			}
		})
	}
	producers.Wait()
}

// status fetches the daemon's status.
func (r *rig) status() (st rigStatus, err error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", r.adminSocket())
	}
	client := http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
	resp, err := client.Get("http://weir/api/v1/status")
	if err != nil {
		return st, err
	}
	defer resp.Body.Close()
	return st, json.NewDecoder(resp.Body).Decode(&st)
}

// rigStatus is the part of the status that the ledger needs.
type rigStatus struct {
	Ready    bool     `json:"ready"`
	NotReady []string `json:"not_ready"`
	Warnings []string `json:"warnings"`
	Backlog  int64    `json:"backlog_records"`
	OldestS  float64  `json:"oldest_age_seconds"`
	Shards   []struct {
		Found    int64 `json:"found_records"`
		Appended int64 `json:"appended_records"`
		Drain    struct {
			State        string `json:"state"`
			Delivered    int64  `json:"delivered_records"`
			DeadLettered int64  `json:"dead_lettered_records"`
			Expired      int64  `json:"expired_records"`
		} `json:"drain"`
	} `json:"shards"`
	Quarantine struct {
		Lost    int64 `json:"lost_records"`
		Damaged int64 `json:"damaged"`
	} `json:"quarantine"`
}

// await polls the status until wanted returns true.
func (r *rig) await(what string, wanted func(rigStatus) bool) rigStatus {
	r.t.Helper()
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for {
		st, err := r.status()
		if err == nil && wanted(st) {
			return st
		}
		select {
		case <-poll.C:
		case <-r.p.ended:
			r.t.Fatalf("the daemon exited before %s: %v\n%s", what, err, r.p.log)
		case <-limit.C:
			shown, _ := json.Marshal(st) // cannot fail
			r.t.Fatalf("hang: still waiting for %s after %v; status %s, %v\n%s", what, waitTimeout, shown, err, r.p.log)
		}
	}
}

// awaitFault waits until the daemon hits the fault. At cleanup the fault ends before the daemon is
// killed, because a process cannot exit while it is blocked on the disk.
func (r *rig) awaitFault(fault *disktest.Armed) {
	r.t.Helper()
	r.t.Cleanup(fault.End)
	limit := time.NewTimer(waitTimeout)
	defer limit.Stop()
	select {
	case <-fault.Reached():
	case <-limit.C:
		r.t.Fatalf("the daemon did not ask the disk for %v within %v\n%s", fault.Ops, waitTimeout, r.p.log)
	}
}

// drain brings the endpoint up and waits until the backlog is empty.
func (r *rig) drain() rigStatus {
	r.t.Helper()
	r.end.up.Store(true)
	return r.await("an empty backlog", func(st rigStatus) bool { return st.Backlog == 0 })
}

// count compares the acks with the delivered, dead-lettered and salvageable records.
func (r *rig) count() tally {
	r.t.Helper()
	out := tally{runs: 1}
	var missing []string
	r.mu.Lock()
	defer r.mu.Unlock()
	for payload, during := range r.acked {
		out.acked++
		if r.end.has(payload) > 0 {
			continue
		}
		missing = append(missing, payload)
		if during {
			out.falseAcks++
		} else {
			out.lost++
		}
	}
	if len(missing) == 0 {
		return out
	}
	kept := r.kept()
	for _, payload := range missing {
		if !strings.Contains(kept, payload) {
			if out.example == "" {
				out.example = fmt.Sprintf("%q", payload)
			}
			continue
		}
		if r.acked[payload] {
			out.falseAcks--
		} else {
			out.lost--
		}
	}
	return out
}

// kept returns the exported dead letters and everything salvageable from the quarantine.
func (r *rig) kept() string {
	var all bytes.Buffer
	run := func(args ...string) []byte {
		cmd := exec.Command(r.binary, args...)
		cmd.Env = r.env
		out, _ := cmd.Output() // unreadable records count as lost
		return out
	}
	all.Write(run("deadletter", "export"))
	for line := range bytes.Lines(run("quarantine", "list", "--json")) {
		var report struct{ Name string }
		if json.Unmarshal(line, &report) == nil {
			all.Write(run("quarantine", "salvage", report.Name))
		}
	}
	return all.String()
}

// checkCounters checks that found + appended = delivered + pending + dead-lettered + expired +
// quarantined.
func (r *rig) checkCounters() error {
	r.t.Helper()
	var wrong error
	polls := 0
	r.await("a status", func(st rigStatus) bool { // retry, since the status is not an atomic snapshot
		polls++
		in, out := int64(0), st.Backlog+st.Quarantine.Lost
		for _, s := range st.Shards {
			in += s.Found + s.Appended
			out += s.Drain.Delivered + s.Drain.DeadLettered + s.Drain.Expired
		}
		if wrong = nil; in != out {
			text, _ := json.Marshal(st) // cannot fail
			wrong = fmt.Errorf("the counters do not add up: %d records came in, %d are accounted for: %s",
				in, out, text)
		}
		return wrong == nil || polls == 100
	})
	return wrong
}

// verify fails the test if a record is missing, two records share an id, or the counters do not add
// up. Unless experiment is empty, it adds the run to the results table.
func (r *rig) verify(experiment string) {
	r.t.Helper()
	got := r.count()
	if got.lost > 0 || got.falseAcks > 0 {
		r.t.Errorf("of %d acked records %d are lost and %d were falsely acked during the fault, for example %s\n%s",
			got.acked, got.lost, got.falseAcks, got.example, r.p.log)
	}
	if err := r.checkCounters(); err != nil {
		r.t.Errorf("%v\n%s", err, r.p.log)
	}
	if experiment != "" {
		experiments.add(experiment, got)
	}
	r.end.mu.Lock()
	defer r.end.mu.Unlock()
	if len(r.end.conflictingIDs) > 0 {
		r.t.Errorf("%d ids are shared by two records, for example %s",
			len(r.end.conflictingIDs), r.end.conflictingIDs[0])
	}
}

// faultyDisk mounts the directory real at another path, as a disk with injectable faults.
func faultyDisk(t testing.TB, real string, opts disktest.Options) (disk *disktest.Disk, at string) {
	t.Helper()
	missing(t, disktest.Available())
	at = t.TempDir()
	disk, err := disktest.Mount(real, at, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			t.Error(err)
		}
	})
	return disk, at
}

// missing skips the test if err reports a missing prerequisite. In CI it fails the test instead.
func missing(t testing.TB, err error) {
	t.Helper()
	switch {
	case err == nil:
	case os.Getenv("CI") == "true":
		t.Fatal(err)
	default:
		t.Skipf("skipped: %v", err)
	}
}
