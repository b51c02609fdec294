package destinations

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

// lossyProxy forwards requests but drops the first response for each key, so weir sends every
// record at least twice.
func lossyProxy(t *testing.T, to string) *httptest.Server {
	var mu sync.Mutex
	seen := map[string]bool{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		req, err := http.NewRequestWithContext(r.Context(), http.MethodPost, "http://"+to+"/", bytes.NewReader(body))
		if err != nil {
			t.Error(err)
			return
		}
		req.Header = r.Header.Clone()
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		resp.Body.Close()
		key := r.Header.Get("Idempotency-Key")
		mu.Lock()
		first := !seen[key]
		seen[key] = true
		mu.Unlock()
		if first {
			http.Error(w, "the answer was lost", http.StatusGatewayTimeout)
			return
		}
		w.WriteHeader(resp.StatusCode)
	}))
	t.Cleanup(s.Close)
	return s
}

// Each example receiver in the docs stores every record once, although each arrives at least twice
// and the receiver is restarted.
func TestReceiversDropDuplicates(t *testing.T) {
	for _, tc := range []struct {
		name, tool, pkg string
		args            []string
	}{
		{"go", "go", "golang", nil},
		{"python", "python3", "python3", []string{"../../../../docs/receivers/python/receiver.py"}},
		{"node", "node", "nodejs", []string{"../../../../docs/receivers/node/receiver.mjs"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			program, args := weirtest.Tool(t, tc.tool, tc.pkg), tc.args
			if tc.name == "go" {
				program = launchtest.Build(t, "docs/receivers/go")
			}
			checkReceiverFaults(t, program, args)
			checkReceiverKeys(t, program, args)
			address, file := testaddr.Reserve(t), filepath.Join(t.TempDir(), "received.jsonl")
			dir := filepath.Join(t.TempDir(), "data")
			end := lossyProxy(t, address)
			weirtest.Start(t, dir, "--sink", "http", "--sink-url", end.URL)
			want := map[string]int{}
			for round := range 2 {
				stop := startReceiver(t, program, append(args, address, file)...)
				for i := range 20 {
					text := fmt.Sprintf("round %d, record %d\x00\xff", round, i)
					want[text] = 1
					weirtest.PushText(t, dir, text)
				}
				weirtest.AwaitEmpty(t, dir)
				stop()
				if round == 0 { // simulate a torn write
					f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND, 0o600)
					if err != nil {
						t.Fatal(err)
					}
					_, err = f.WriteString(`{"key":"sha256:torn`)
					if err != nil || f.Close() != nil {
						t.Fatal(err)
					}
				}
			}
			got := readReceived(t, file)
			if len(got) != len(want) {
				t.Errorf("%d records, want %d", len(got), len(want))
			}
			for text, n := range got {
				if n != want[text] {
					t.Errorf("%q is kept %d times", text, n)
				}
			}
		})
	}
}

// checkReceiverKeys sends recut batches, and different records under one Idempotency-Key.
func checkReceiverKeys(t *testing.T, program string, args []string) {
	address, file := testaddr.Reserve(t), filepath.Join(t.TempDir(), "received.jsonl")
	stop := startReceiver(t, program, append(slices.Clone(args), address, file)...)
	defer stop()
	for _, c := range []struct {
		header, value, body string
		status              int
	}{
		{"Weir-Positions", "s/a=1-3", "same\nsame\n\xff\n", 200},
		{"Weir-Positions", "s/a=2", "same\n", 200},
		{"Weir-Positions", "s/a=1,3-4 s/b=1", "same\n\xff\nfour\nsame", 200},
		{"Weir-Positions", "s/a=2", "after a snapshot\n", 200},
		{"Weir-Positions", "s/c=1", "too\nmany\n", 400},
		{"Weir-Positions", "s/c=1-99999999999", "too few\n", 400},
		{"Weir-Record-Id", "one", "order", 200},
		{"Weir-Record-Id", "two", "order", 200},
		{"Weir-Record-Id", "one", "order", 200},
	} {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address, strings.NewReader(c.body))
		req.Header.Set("Idempotency-Key", "the client's")
		req.Header.Set(c.header, c.value)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != c.status {
			t.Errorf("%+v: got %d", c, resp.StatusCode)
		}
	}
	want := map[string]int{"same": 3, "\xff": 1, "four": 1, "order": 2, "after a snapshot": 1}
	if got := readReceived(t, file); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// startReceiver starts a receiver and waits until it reports that it is listening.
func startReceiver(t *testing.T, program string, args ...string) (stop func()) {
	t.Helper()
	p := launchtest.Start(t, exec.Command(program, args...))
	p.AwaitLine(p.Out, "")
	return func() { p.End(os.Kill) }
}

func readReceived(t *testing.T, file string) map[string]int {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]int{}
	for text := range bytes.Lines(content) {
		var line struct{ Body []byte }
		if json.Unmarshal(text, &line) == nil {
			got[string(line.Body)]++
		}
	}
	return got
}
