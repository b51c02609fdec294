package weirtest

import (
	"bufio"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// SeriesOf returns the value of each weir metric, summed over its labels.
func SeriesOf(t *testing.T, addr string) map[string]float64 {
	t.Helper()
	resp, err := http.Get("http://" + addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got := map[string]float64{}
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) < 2 || !strings.HasPrefix(fields[0], "weir_") {
			continue
		}
		v, err := strconv.ParseFloat(fields[len(fields)-1], 64)
		if err != nil {
			t.Fatal(err)
		}
		if v < 0 {
			t.Errorf("%s is negative", lines.Text())
		}
		name, _, _ := strings.Cut(fields[0], "{")
		got[name] += v
	}
	return got
}

type ShownStatus struct {
	Ready    bool     `json:"ready"`
	Warnings []string `json:"warnings"`
	NotReady []string `json:"not_ready"`
	Paused   bool     `json:"paused"`
	Backlog  int64    `json:"backlog_records"`
	Sinks    []admin.SinkState
	Shards   []struct {
		Segments []struct {
			State string `json:"state"`
		} `json:"segment_map"`
		Drain struct {
			State     string `json:"state"`
			Delivered uint64 `json:"delivered_records"`
			LastError string `json:"last_error"`
		} `json:"drain"`
	} `json:"shards"`
	Dead struct {
		Records int64 `json:"records"`
		Parked  int64 `json:"parked"`
	} `json:"dead_letters"`
}

func StatusOf(t *testing.T, dir string) (st ShownStatus) {
	t.Helper()
	err := launch.Admin(filepath.Join(dir, "admin.sock")).Call(t.Context(), http.MethodGet, "/api/v1/status", &st)
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// Await polls the status until wanted returns true.
func Await(t *testing.T, dir string, wanted func(ShownStatus) bool) (st ShownStatus) {
	t.Helper()
	launchtest.Until(t, "the wanted status", func() bool {
		st = StatusOf(t, dir)
		return wanted(st)
	})
	return st
}

// PageOf returns the status page's address, as found in the log.
func PageOf(p *launchtest.Process) string {
	addr, _, _ := strings.Cut(p.AwaitLine(p.Log, "page=http://"), "/")
	return addr
}
