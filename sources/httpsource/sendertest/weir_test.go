package sendertest

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/sinktest"
)

// daemon is a weir process between a sender and a server.
type daemon struct {
	sinktest.Process
	t     *testing.T
	admin *http.Client
}

// startWeir runs weir with an example configuration, replacing each key of set with its value.
func startWeir(t *testing.T, program, example string, set map[string]string) *daemon {
	t.Helper()
	config, err := os.ReadFile(filepath.Join("../../../deploy/examples", example))
	if err != nil {
		t.Fatal(err)
	}
	base := t.TempDir()
	d := &daemon{t: t}
	text := string(config)
	set["/run/weir"], set["/var/lib/weir"] = base, filepath.Join(base, "data")
	for old, replacement := range set {
		if !strings.Contains(text, old) {
			t.Fatalf("the example does not have %s", old)
		}
		text = strings.ReplaceAll(text, old, replacement)
	}
	file := filepath.Join(base, "weir.toml")
	sinktest.WriteFile(t, file, text)
	d.Log = filepath.Join(base, "log")
	d.Command = func() *exec.Cmd {
		cmd := exec.Command(program, "run", "--config", file, "--admin", "")
		cmd.Env = append(os.Environ(), "WEIR_DRAIN_BACKOFF_MAX=1s", "WEIR_DRAIN_HOLD_INTERVAL=1s")
		return cmd
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(base, "admin.sock"))
	}
	d.admin = &http.Client{Transport: &http.Transport{DialContext: dial}}
	t.Cleanup(d.admin.CloseIdleConnections)
	d.Ready = func() bool {
		_, err := d.status()
		return err == nil
	}
	d.Start(t)
	return d
}

// status is the part of the daemon's status that the test uses.
type status struct {
	Backlog int `json:"backlog_records"`
	Shards  []struct {
		Appended int `json:"appended_records"`
		Drain    struct {
			Delivered int    `json:"delivered_records"`
			LastError string `json:"last_error"`
		} `json:"drain"`
	} `json:"shards"`
	DeadLetters struct {
		Records int `json:"records"`
	} `json:"dead_letters"`
}

func (d *daemon) status() (st status, err error) {
	resp, err := d.admin.Get("http://weir/api/v1/status")
	if err != nil {
		return st, err
	}
	defer resp.Body.Close()
	return st, json.NewDecoder(resp.Body).Decode(&st)
}

// stallTimeout is how long weir may make no progress before the test fails.
const stallTimeout = 2 * time.Minute

// await polls the daemon's status until done returns true.
func (d *daemon) await(what string, done func(status) bool) {
	d.t.Helper()
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	last := status{Backlog: -1}
	for changed := time.Now(); ; <-poll.C {
		st, err := d.status()
		if err != nil {
			d.t.Fatal(err)
		}
		if done(st) {
			return
		}
		if last.Backlog < 0 || st.Backlog != last.Backlog ||
			st.Shards[0].Drain.Delivered != last.Shards[0].Drain.Delivered {
			last, changed = st, time.Now()
		}
		if time.Since(changed) > stallTimeout {
			d.t.Fatalf("no %s, and nothing has changed for %v; status: %+v", what, stallTimeout, st)
		}
	}
}
