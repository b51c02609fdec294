//go:build linux

package durability

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
)

// sinkTable returns the [[sink]] table for an HTTP sink.
func sinkTable(name, url string) string {
	return fmt.Sprintf("[[sink]]\nname = %q\ntype = \"http\"\n[sink.http]\nurl = %q\nformat = \"json\"\n", name, url)
}

// sinkStates returns the status of each sink, by name.
func sinkStates(t *testing.T, dir string) map[string]admin.SinkState {
	t.Helper()
	all := map[string]admin.SinkState{}
	for _, s := range weirtest.StatusOf(t, dir).Sinks {
		all[s.Name] = s
	}
	return all
}

// read returns the body at url.
func read(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// awaitSink polls the named sink's status until wanted returns true.
func awaitSink(t *testing.T, dir, name string, wanted func(admin.SinkState) bool) {
	t.Helper()
	launchtest.Until(t, "the wanted state of "+name, func() bool { return wanted(sinkStates(t, dir)[name]) })
}

// While one sink is down, the other receives all records until the log is full. Then pushes are
// refused, and the status, /readyz and the metrics name the sink responsible. Once that sink is
// back, it receives everything.
func TestSinkOutageDoesNotDelayOthers(t *testing.T) {
	here, away := newEndpoint(t), newEndpoint(t)
	here.up.Store(true)
	t.Setenv("WEIR_WAB_MAX_BYTES", "1MiB")
	t.Setenv("WEIR_WAB_SEGMENT_BYTES", "128KiB")
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, file, weirtest.SinkDrain+sinkTable("here", here.URL)+sinkTable("away", away.URL))
	p, addr := weirtest.StartWithPage(t, dir, "--config", file)
	weirtest.PushText(t, dir, "first")
	awaitSink(t, dir, "here", func(s admin.SinkState) bool {
		return s.BacklogRecords == 0 &&
			s.Shards[0].Drain.Delivered == 1
	})

	push := exec.CommandContext(t.Context(), weirtest.Binary(t), "push", "--socket", filepath.Join(dir, "weir.sock"))
	push.Stdin = strings.NewReader(strings.Repeat(strings.Repeat("x", 1000)+"\n", 2000))
	if out, err := push.CombinedOutput(); err == nil {
		t.Errorf("the full log accepted all records:\n%s", out)
	}
	awaitSink(t, dir, "here", func(s admin.SinkState) bool { return s.BacklogRecords == 0 && !s.HoldsSpace })
	if !sinkStates(t, dir)["away"].HoldsSpace {
		t.Error("the status doesn't say that away holds the space")
	}
	for _, page := range []struct{ path, want string }{
		{"/readyz", "Sink away has the largest backlog: "},
		{"/metrics", `weir_sink_holds_space{sink="away"} 1`},
		{"/metrics", `weir_sink_holds_space{sink="here"} 0`},
		{"/metrics", `weir_drain_state{shard="0",sink="here",state="idle"} 1`},
	} {
		if text := read(t, "http://"+addr+page.path); !strings.Contains(text, page.want) {
			t.Errorf("%s doesn't have %q:\n%s", page.path, page.want, text)
		}
	}
	if out, err := weirtest.Run(t, dir, "status"); err != nil || !strings.Contains(out, "Sink away has the largest backlog") {
		t.Errorf("weir status: %v\n%s", err, out)
	}

	away.up.Store(true)
	weirtest.AwaitEmpty(t, dir)
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
	if len(here.Records()) < 500 || len(here.Records()) != len(away.Records()) {
		t.Errorf("here has %d records and away %d", len(here.Records()), len(away.Records()))
	}
}

// TestSinksComeAndGo adds and removes sinks while there is a backlog. What waits for a removed sink stays
// until that sink returns, and goes to no other.
func TestSinksComeAndGo(t *testing.T) {
	here, away, late := newEndpoint(t), newEndpoint(t), newEndpoint(t)
	here.up.Store(true)
	late.up.Store(true)
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	run := func(sinks string) *launchtest.Process {
		weirtest.WriteFile(t, file, weirtest.SinkDrain+sinks)
		return weirtest.Start(t, dir, "--config", file)
	}
	one := strings.Replace(sinkTable("", here.URL), "[[sink]]", "[sink]", 1)
	p := run(one)
	weirtest.PushText(t, dir, "to one sink")
	weirtest.AwaitEmpty(t, dir)
	p.Stop()

	p = run(sinkTable("here", here.URL) + sinkTable("away", away.URL))
	weirtest.PushText(t, dir, "to two sinks")
	awaitSink(t, dir, "here", func(s admin.SinkState) bool { return s.BacklogRecords == 0 })
	p.Stop()

	p = run(sinkTable("here", here.URL) + sinkTable("late", late.URL))
	weirtest.PushText(t, dir, "to three sinks")
	for _, name := range []string{"here", "late"} {
		awaitSink(t, dir, name, func(s admin.SinkState) bool { return s.BacklogRecords == 0 })
	}
	p.Stop()
	if want := "The removed sink away has"; !strings.Contains(p.Log.String(), want) {
		t.Errorf("the log doesn't mention the removed sink:\n%s", p.Log)
	}

	away.up.Store(true)
	p = run(sinkTable("here", here.URL) + sinkTable("away", away.URL))
	weirtest.AwaitEmpty(t, dir)
	p.Stop()

	p = run(one)
	weirtest.PushText(t, dir, "to one sink again")
	if out, err := weirtest.Run(t, dir, "drain", "wait", "--strict"); err != nil {
		t.Errorf("drain wait: %v\n%s", err, out)
	}
	p.Stop()
	for text, want := range map[string][3]int{
		"to one sink": {1, 0, 0}, "to two sinks": {1, 1, 0}, "to three sinks": {1, 1, 1}, "to one sink again": {1, 0, 0},
	} {
		if got := [3]int{here.Copies(text), away.Copies(text), late.Copies(text)}; got != want {
			t.Errorf("here, away and late have %v copies of %q, want %v", got, text, want)
		}
	}
}

// A record that one sink rejects is delivered to the other, and is requeued only for the first.
// Pause and reload can also apply to a single sink.
func TestEachSinkHasItsOwnDeadLetters(t *testing.T) {
	var strict atomic.Bool
	strict.Store(true)
	taken := newEndpoint(t)
	taken.up.Store(true)
	picky := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strict.Load() && r.Header.Get("X-Weir-Test") == "" {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		taken.ServeHTTP(w, r)
	}))
	defer picky.Close()
	easy := newEndpoint(t)
	easy.up.Store(true)
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, file, weirtest.SinkDrain+sinkTable("picky", picky.URL)+sinkTable("easy", easy.URL))
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "bad")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
	states := sinkStates(t, dir)
	if got := [2]int64{states["picky"].DeadLetters.Records, states["easy"].DeadLetters.Records}; got != [2]int64{
		1,
		0,
	} {
		t.Fatalf("%v dead letters, want 1 of picky and 0 of easy\n%s", got, p.Log)
	}
	if out, err := weirtest.Run(t, dir, "deadletter", "list", "--config", file); err != nil ||
		!strings.Contains(out, "\npicky  ") || strings.Contains(out, "\neasy") {
		t.Errorf("deadletter list: %v\n%s", err, out)
	}

	if out, err := weirtest.Run(t, dir, "drain", "pause", "--sink-name", "easy"); err != nil {
		t.Errorf("pause: %v\n%s", err, out)
	}
	if _, err := weirtest.Run(t, dir, "drain", "pause", "--sink-name", "nobody"); err == nil {
		t.Error("a sink that doesn't exist can be paused")
	}
	strict.Store(false)
	// weir may already have requeued it, since there was no other record to compare it with.
	if out, err := weirtest.Run(t, dir, "deadletter", "requeue", "--all", "--sink-name", "picky"); err != nil {
		t.Errorf("requeue: %v\n%s", err, out)
	}
	weirtest.PushText(t, dir, "good")
	awaitSink(t, dir, "picky", func(s admin.SinkState) bool {
		return s.BacklogRecords == 0 &&
			s.DeadLetters.Records == 0
	})
	if s := sinkStates(t, dir)["easy"]; !s.Paused || s.BacklogRecords != 1 {
		t.Errorf("easy: paused %t with %d records, want true with 1", s.Paused, s.BacklogRecords)
	}

	moved := newEndpoint(t)
	moved.up.Store(true)
	weirtest.WriteFile(t, file, weirtest.SinkDrain+sinkTable("picky", picky.URL)+sinkTable("easy", moved.URL))
	if out, err := weirtest.Run(t, dir, "reload"); err != nil || out != "changed: sink[1].http.url\n" {
		t.Errorf("reload: %v\n%s", err, out)
	}
	weirtest.WriteFile(t, file, weirtest.SinkDrain+sinkTable("easy", moved.URL)+sinkTable("picky", picky.URL))
	if out, err := weirtest.Run(t, dir, "reload"); err == nil || !strings.Contains(out, "needs a restart: sink\n") {
		t.Errorf("reload with the sinks in another order: %v\n%s", err, out)
	}
	if out, err := weirtest.Run(t, dir, "drain", "resume"); err != nil {
		t.Errorf("resume: %v\n%s", err, out)
	}
	weirtest.AwaitEmpty(t, dir)
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
	strict.Store(true)
	weirtest.WriteFile(t, file, weirtest.SinkDrain+sinkTable("picky", picky.URL))
	p = weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "worse")
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
	p.Stop()
	weirtest.WriteFile(t, file, weirtest.SinkDrain+sinkTable("easy", easy.URL))
	p = weirtest.Start(t, dir, "--config", file)
	launchtest.Until(t, "a log line about picky's dead letters", func() bool {
		return strings.Contains(p.Log.String(), "The removed sink picky has")
	})
	if taken.Copies("bad") != 1 || taken.Copies("good") != 1 || easy.Copies("bad") != 1 || moved.Copies("good") != 1 {
		t.Errorf("picky has %v, easy %v and then %v", taken.Records(), easy.Records(), moved.Records())
	}
}

// TestSinksGetTheirSources kills weir while clients push and send HTTP requests. A sink that lists
// one source must receive all of that source's records and count the others as skipped.
func TestSinksGetTheirSources(t *testing.T) {
	all, web, programs := newEndpoint(t), newEndpoint(t), newEndpoint(t)
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	listen := filepath.Join(t.TempDir(), "http.sock")
	of := func(source, table string) string {
		return strings.Replace(table, "[sink.http]", fmt.Sprintf("source = [%q]\n[sink.http]", source), 1)
	}
	weirtest.WriteFile(t, file, fmt.Sprintf("[source.http]\nlisten = %q\nformat = \"lines\"\n",
		listen)+weirtest.SinkDrain+
		sinkTable("all", all.URL)+of("http", sinkTable("web", web.URL))+of("socket",
		sinkTable("programs", programs.URL)))
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn,
		error,
	) {
		return new(net.Dialer).DialContext(ctx, "unix", listen)
	}}}
	t.Setenv("WEIR_WAB_SEGMENT_BYTES", "64KiB")
	pushed := new(weirtest.Feeder)
	posted := new(ledger.Sent)
	post := func(line string) {
		resp, err := client.Post("http://localhost/", "text/plain", strings.NewReader(line))
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusOK {
			t.Fatalf("status %d", resp.StatusCode)
		}
		posted.Send(line)
		posted.Ack(line, "")
	}
	for round := range 8 {
		for i, e := range []*endpoint{all, web, programs} {
			e.up.Store((round+i)%3 != 0)
		}
		p := weirtest.Start(t, dir, "--config", file)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { pushed.Produce(ctx, filepath.Join(dir, "weir.sock")) })
		for i := range 50 {
			post(fmt.Sprintf("request %d of round %d", i, round))
		}
		p.Kill()
		client.CloseIdleConnections()
		cancel()
		wg.Wait()
	}
	for _, e := range []*endpoint{all, web, programs} {
		e.up.Store(true)
	}
	p := weirtest.Start(t, dir, "--config", file)
	// One more from each source, since a sink may have kept up until the last kill.
	post("the last request")
	last, payload := pushed.Next()
	weirtest.PushText(t, dir, string(payload))
	pushed.Ack(last, "")
	weirtest.AwaitEmpty(t, dir)
	for name, s := range sinkStates(t, dir) {
		sh := &s.Shards[0]
		if d := &sh.Drain; sh.FoundRecords+2 != d.Delivered+d.DeadLettered+d.Expired+d.Skipped ||
			(d.Skipped > 0) != (name != "all") {
			t.Errorf("%s found %d records, delivered %d and skipped %d", name, sh.FoundRecords, d.Delivered, d.Skipped)
		}
	}
	if out, err := weirtest.Run(t, dir, "status"); err != nil || !strings.Contains(out, "records from http; ") {
		t.Errorf("the status doesn't show the sink's sources: %v\n%s", err, out)
	}
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
	both := pushed.Fork(pushed.Acked())
	for _, line := range posted.Acked() {
		both.Send(line)
		both.Ack(line, "")
	}
	// A record at the wrong sink counts as invented.
	weirtest.Verify(t, both, &all.Arrived, 1, "--data-dir", dir, "--config", file, "--sink-name", "all")
	weirtest.Verify(t, posted, &web.Arrived, 1, "--data-dir", dir, "--config", file, "--sink-name", "web")
	weirtest.Verify(t, &pushed.Sent, &programs.Arrived, 1, "--data-dir", dir, "--config", file, "--sink-name", "programs")
}

func TestEachSinkHasItsOwnLinger(t *testing.T) {
	live, archive := newEndpoint(t), newEndpoint(t)
	live.up.Store(true)
	archive.up.Store(true)
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	const (
		slow  = "[drain]\nlinger = \"1h\"\n"
		quick = "[sink.drain]\nlinger = \"200ms\"\n" // the default, which still replaces the other
	)
	config := slow + sinkTable("live", live.URL) + quick + sinkTable("archive", archive.URL)
	weirtest.WriteFile(t, file, config)
	weirtest.StartWithPage(t, dir, "--config", file)
	pushAndCount := func(text string, total int) {
		weirtest.PushText(t, dir, text)
		launchtest.Until(t, "the record at the live sink", func() bool { return len(live.Records()) == total })
		if n := len(archive.Records()); n != total-1 {
			t.Errorf("the archive has %d records before its linger is over, want %d", n, total-1)
		}
	}

	pushAndCount("first", 1)
	if out, err := weirtest.Run(t, dir, "drain", "wait", "--timeout", "5m"); err != nil || len(archive.Records()) != 1 {
		t.Errorf("drain wait: %v, and the archive has %d records\n%s", err, len(archive.Records()), out)
	}

	pushAndCount("second", 2)
	weirtest.WriteFile(t, file, config+quick)
	if out, err := weirtest.Run(t, dir, "reload"); err != nil || !strings.Contains(out, "sink[1].drain.linger") {
		t.Errorf("reload: %v\n%s", err, out)
	}
	launchtest.Until(t, "the record in the archive", func() bool { return len(archive.Records()) == 2 })
}
