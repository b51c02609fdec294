package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// exitRig is a daemon with an HTTP endpoint. Its pauses are longer than its deliver_before_exit.
type exitRig struct {
	t      *testing.T
	daemon *Daemon
	log    strings.Builder // complete once the daemon has ended
	signal context.CancelFunc
	ended  chan error

	mu       sync.Mutex
	status   int // of the responses
	header   http.Header
	requests int
	accepted strings.Builder
}

func (r *exitRig) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, _ := io.ReadAll(req.Body) // a test misses what is not read
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests++
	if r.status == http.StatusOK {
		r.accepted.Write(body)
	}
	maps.Copy(w.Header(), r.header)
	w.WriteHeader(r.status)
}

// answer sets the status of later responses, and returns the number of requests so far.
func (r *exitRig) answer(status int) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status = status
	return r.requests
}

// unset is the value for a setting that startExitRig is to leave at its default.
const unset = "(unset)"

// startExitRig takes settings as keys and values in turn.
func startExitRig(t *testing.T, status int, header http.Header, settings ...string) *exitRig {
	r := &exitRig{t: t, status: status, header: header, ended: make(chan error, 1)}
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	flags := map[string]string{
		"wab.dir": filepath.Join(t.TempDir(), "d"), "admin.listen": "", "wab.segment_bytes": "1MiB",
		"sink.type": "http", "sink.http.url": server.URL, "sink.http.format": "ndjson", "deliver_before_exit": "2m",
		"drain.linger": "1ms", "drain.hold_interval": "1h", "drain.backoff_min": "1h", "drain.backoff_max": "1h",
	}
	for i := 0; i < len(settings); i += 2 {
		flags[settings[i]] = settings[i+1]
	}
	maps.DeleteFunc(flags, func(_, value string) bool { return value == unset })
	cfg, err := config.Load(setting.Source{Flags: flags})
	if err != nil {
		t.Fatal(err)
	}
	r.daemon, err = New(Options{Config: cfg, Log: slog.New(slog.NewTextHandler(&r.log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, signal := context.WithCancel(t.Context())
	r.signal = signal
	go func() { r.ended <- r.daemon.Run(ctx) }()
	return r
}

// pushUntilPause stores a record, and waits until the drain has begun a pause.
func (r *exitRig) pushUntilPause() {
	r.push(`{"n":1}`)
	launchtest.Until(r.t, "a pause", func() bool {
		return r.daemon.sinks.deliveries[0].Stats().Shards[0].NextAttempt.After(time.Now())
	})
}

// exit sends the signal, and returns the last line of the log output and the result of Run.
func (r *exitRig) exit() (lastLine string, err error) {
	r.signal()
	err = <-r.ended
	log := strings.TrimSpace(r.log.String())
	return log[strings.LastIndex(log, "\n")+1:], err
}

func TestDeliverBeforeExitEndsEveryPause(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusForbidden, http.StatusBadGateway} {
		t.Run(fmt.Sprint(status), func(t *testing.T) {
			r := startExitRig(t, status, nil, "fail_if_undelivered", "true")
			r.pushUntilPause()
			before := r.answer(status)
			r.signal()
			launchtest.Until(t, "an attempt after the signal", func() bool { return r.answer(status) > before })
			r.answer(http.StatusOK) // so the endpoint recovers during another pause
			if line, err := r.exit(); err != nil || !strings.Contains(r.accepted.String(), `{"n":1}`) {
				t.Errorf("%v: %s", err, line)
			}
		})
	}
}

func TestDeliverBeforeExitObeysRetryAfter(t *testing.T) {
	for _, status := range []int{http.StatusTooManyRequests, http.StatusForbidden} {
		r := startExitRig(t, status, http.Header{"Retry-After": {"300"}},
			"deliver_before_exit", "200ms", "fail_if_undelivered", "true")
		r.pushUntilPause()
		line, err := r.exit()
		if !errors.Is(err, ErrUndelivered) || !strings.Contains(line, "records_remaining=1") || r.answer(0) != 1 {
			t.Errorf("%d: after %d requests: %v: %s", status, r.answer(0), err, line)
		}
	}
}

// The file is larger than the log, so it can be read only while delivery goes on.
func TestDeliverBeforeExitReadsTailedFiles(t *testing.T) {
	const records = 3000
	text := strings.Repeat(`{"trace":`+"\n "+`"`+strings.Repeat("x", 1000)+`"}`+"\n", records)
	for status, wait := range map[int]string{http.StatusOK: "2m", http.StatusNotFound: "200ms"} {
		path := filepath.Join(t.TempDir(), "job.log")
		r := startExitRig(t, status, nil, "source.file.paths", path, "source.file.record_start", `^\S`,
			"source.file.format", "json", "wab.max_bytes", "2MiB", "wab.segment_bytes", "256KiB",
			"deliver_before_exit", wait, "fail_if_undelivered", "true")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := r.daemon.inputs.sources.ScanFiles(t.Context()); err != nil {
			t.Fatal(err)
		}
		line, err := r.exit()
		nothingLeft := strings.HasSuffix(line, "records_remaining=0 dead_letters=0")
		if got := strings.Count(r.accepted.String(), "trace"); status == http.StatusOK {
			if err != nil || !nothingLeft || got != records {
				t.Errorf("%d of %d records arrived: %v: %s", got, records, err, line)
			}
		} else if !errors.Is(err, ErrUndelivered) || !strings.Contains(line, "unread_bytes=") {
			t.Errorf("in an outage: %v: %s", err, line)
		}
	}
}

func TestHostnameReplacesTheMachinesName(t *testing.T) {
	r := startExitRig(t, http.StatusOK, nil, "hostname", "node-7", "sink.http.preset", "loki", "sink.http.format", "")
	r.push("line")
	if line, err := r.exit(); err != nil || !strings.Contains(r.accepted.String(), `"host":"node-7"`) {
		t.Errorf("delivered %q: %v: %s", r.accepted.String(), err, line)
	}
}

// The file appears after the last scan, so only a look at the signal can count its line.
func TestFailIfUndeliveredAloneCountsTheLastLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "job.log")
	r := startExitRig(t, http.StatusNotFound, nil, "source.file.paths", path, "deliver_before_exit", "0s",
		"fail_if_undelivered", "true")
	err := errors.Join(r.daemon.inputs.sources.ScanFiles(t.Context()), os.Mkdir(filepath.Dir(path), 0o700),
		os.WriteFile(path, []byte("{}\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if line, err := r.exit(); !errors.Is(err, ErrUndelivered) {
		t.Errorf("%v: %s", err, line)
	}
}
