//go:build linux

package durability

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// TestRequestsSurviveKills kills weir while clients send HTTP requests. Every request that
// succeeded must be delivered.
func TestRequestsSurviveKills(t *testing.T) {
	testtier.Smoke(t)
	random := seedtest.Rand(t)
	r := newRig(t, filepath.Join(t.TempDir(), "data"), "WEIR_SOURCE_HTTP_FORMAT=lines")
	address := filepath.Join(r.SocketDir, "http.sock")
	r.Env = append(r.Env, "WEIR_SOURCE_HTTP_LISTEN="+address)
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", address)
	}}
	defer transport.CloseIdleConnections()
	client := http.Client{Transport: transport}
	mix := ledger.Mix{Text: true, Largest: 64 << 10}
	cuts := seedtest.Rand(t)
	// A request is sent in two chunks, with end between them.
	send := func(names []string, end error) bool {
		body := slices.Concat(ledger.Payload(names[0]), []byte("\n"), ledger.Payload(names[1]))
		cut := cuts.IntN(len(body))
		chunks := io.MultiReader(bytes.NewReader(body[:cut]), iotest.ErrReader(end), bytes.NewReader(body[cut:]))
		resp, err := client.Post("http://weir/", "text/plain", chunks)
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body)
		return err == nil && resp.StatusCode == http.StatusOK
	}
	const rounds = 5
	layouts := weirtest.NewLayouts(t, rounds)
	config := filepath.Join(t.TempDir(), "weir.toml")
	r.Env = append(r.Env, "WEIR_CONFIG="+config)
	for round := range rounds {
		weirtest.WriteFile(t, config, "sink.type = 'file'\n"+layouts.Section(round))
		r.Start()
		killed := make(chan struct{})
		acked := make(chan struct{}, 1000)
		var senders sync.WaitGroup
		for sender := range 4 {
			senders.Go(func() {
				for n := 0; ; n++ {
					lines := []string{
						mix.Name(fmt.Sprint("request ", round, sender, n, " a")),
						mix.Name(fmt.Sprint("request ", round, sender, n, " b")),
					}
					if n%10 == 9 { // the ledger does not know these lines, so no part of them may arrive
						send(lines, context.Canceled)
						continue
					}
					r.sent.Send(lines[0])
					r.sent.Send(lines[1])
					if !send(lines, io.EOF) {
						select {
						case <-killed:
							return
						default:
							continue
						}
					}
					r.ack(lines[0], false)
					r.ack(lines[1], false)
					select {
					case acked <- struct{}{}:
					default:
					}
				}
			})
		}
		for range 100 + random.IntN(100) {
			<-acked
		}
		r.End(syscall.SIGKILL)
		close(killed)
		senders.Wait()
	}
	r.Start()
	r.drain()
	r.verify("")
	if code := r.stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, r.Log)
	}
}

// rotateLog renames a file, or copies and truncates it.
func rotateLog(t *testing.T, path, to string, rename bool) {
	t.Helper()
	if rename {
		if err := os.Rename(path, to); err != nil {
			t.Fatal(err)
		}
		return
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	weirtest.WriteFile(t, to, string(text))
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
}

// TestLinesOfFilesSurviveKills writes and rotates a file while weir is killed and restarted.
func TestLinesOfFilesSurviveKills(t *testing.T) {
	testtier.Smoke(t)
	random := seedtest.Rand(t)
	logs := t.TempDir()
	path := filepath.Join(logs, "app.log")
	r := newRig(t, filepath.Join(t.TempDir(), "data"), "WEIR_SOURCE_FILE_PATHS="+path)
	write := func(n int) {
		out, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close() // write errors are checked below
		for range n {
			line := ledger.Mix{Text: true, Largest: 64 << 10, LargeOneIn: 100}.Name(fmt.Sprint("line ", payloads.Add(1)))
			if _, err := fmt.Fprintf(out, "%s\n", ledger.Payload(line)); err != nil {
				t.Fatal(err)
			}
			r.sent.Send(line)
			r.ack(line, false)
		}
	}
	last := 0
	rotate := func() {
		last++
		rotateLog(t, path, fmt.Sprint(path, ".", last), last%2 == 0)
	}
	for range 6 {
		write(50 + random.IntN(500))
		r.Start()
		for range random.IntN(4) {
			write(1 + random.IntN(500))
			if random.IntN(2) == 0 {
				rotate()
				write(1)
			}
		}
		r.AwaitStatus("the first lines", func(st launch.Status) bool { return st.Shards[0].Appended > 0 })
		r.End(syscall.SIGKILL)
		write(10)
		rotate()
	}
	write(1)
	r.Start()
	r.end.up.Store(true)
	for _, line := range r.sent.Acked() {
		for r.end.Copies(line) == 0 {
			r.AwaitStatus("the delivery of "+line, func(launch.Status) bool { return r.end.Copies(line) > 0 })
		}
	}
	r.verify("")
}

func TestTheStatusTellsDeduplicatedRequestsFromStoredOnes(t *testing.T) {
	dir, listen := filepath.Join(t.TempDir(), "data"), testaddr.Reserve(t)
	t.Setenv("WEIR_SOURCE_HTTP_LISTEN", listen)
	t.Setenv("WEIR_SOURCE_HTTP_FORMAT", "lines")
	weirtest.StartWithPage(t, dir)
	for range 3 {
		r := httptest.NewRequest(http.MethodPost, "http://"+listen+"/in", strings.NewReader("text"))
		r.RequestURI = ""
		r.Header.Set("Idempotency-Key", "order-1")
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if out, err := weirtest.Run(t, dir, "status"); err != nil || !strings.Contains(out, "1 request stored, 2 deduplicated") {
		t.Errorf("%v\n%s", err, out)
	}
}

// Stored and refused HTTP requests appear in the metrics and in weir status.
func TestTheHTTPSourceIsCounted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	listen := testaddr.Reserve(t)
	t.Setenv("WEIR_SOURCE_HTTP_LISTEN", listen)
	t.Setenv("WEIR_SOURCE_HTTP_FORMAT", "lines")
	_, addr := weirtest.StartWithPage(t, dir)
	for _, method := range []string{http.MethodPost, http.MethodPut, http.MethodGet} {
		r, err := http.NewRequestWithContext(t.Context(), method, "http://"+listen+"/in", strings.NewReader("text"))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	if got := weirtest.SeriesOf(t, addr); got["weir_http_requests_total"] != 3 || got["weir_appended_records_total"] != 2 {
		t.Errorf("series %v", got)
	}
	out, err := weirtest.Run(t, dir, "status")
	if want := "2 requests stored, 1 refused, 0 asked to retry"; err != nil || !strings.Contains(out, want) {
		t.Errorf("%v\n%s\nwant %q", err, out, want)
	}
	if !strings.Contains(out, "ok  Records are being accepted") || !strings.Contains(out, "; 2 records acked") ||
		strings.Contains(out, "acks          p50 0s") {
		t.Errorf("after two writes and a query:\n%s", out)
	}
	r := httptest.NewRequest(http.MethodPost, "http://"+listen+"/hook", nil)
	r.Host, r.RequestURI = "hooks.example.com", ""
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	out, _ = weirtest.Run(t, dir, "status")
	if !strings.Contains(out, "!!! Source http is refusing senders") || !strings.Contains(out, "source.http.hosts") ||
		weirtest.SeriesOf(t, addr)["weir_source_refusing"] != 1 {
		t.Errorf("after a refused write:\n%s", out)
	}
}

// Requests arrive unchanged and in order. A rejected request can be read in the dead letters and in
// the log.
func TestRequestsAreReplayed(t *testing.T) {
	got := make(chan string, 10)
	end := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a truncated body fails the comparison below
		got <- r.Method + " " + r.RequestURI + " " + string(body)
		if string(body) == "bad" {
			w.WriteHeader(http.StatusUnprocessableEntity)
		}
	}))
	defer end.Close()
	dir, listen := filepath.Join(t.TempDir(), "data"), testaddr.Reserve(t)
	t.Setenv("WEIR_SOURCE_HTTP_LISTEN", listen)
	t.Setenv("WEIR_SINK_HTTP_FORMAT", "request")
	t.Setenv("WEIR_SINK_URL", end.URL+"/below")
	weirtest.Start(t, dir)
	for _, body := range []string{"one", "bad", "two"} {
		resp, err := http.Post("http://"+listen+"/in?a=b", "text/plain", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	weirtest.AwaitEmpty(t, dir)
	for _, want := range []string{"one", "bad", "two"} {
		for text := <-got; text != "POST /below/in?a=b "+want; text = <-got {
			if text != "POST /below/in?a=b bad" { // the rejected request is retried
				t.Fatalf("the endpoint got %q, want %q", text, want)
			}
		}
	}
	out, err := weirtest.Run(t, dir, "deadletter", "list", "--json")
	var letter struct{ ID string }
	if json.Unmarshal([]byte(out), &letter) != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, args := range [][]string{{"deadletter", "show", letter.ID}, {"segment", "dump"}} {
		out, err := weirtest.Run(t, dir, args...)
		out = strings.ReplaceAll(out, `": `, `":`)
		if err != nil || !strings.Contains(out, `"target":"/in?a=b"`) || !strings.Contains(out, `"body":"bad"`) {
			t.Errorf("%v: %v\n%s", args, err, out)
		}
	}
}
