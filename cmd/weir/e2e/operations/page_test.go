//go:build browser

package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/history"
	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// browser starts a headless Chromium. If there is none, the test is skipped, or fails in CI.
func browser(t *testing.T) context.Context {
	t.Helper()
	testtier.Full(t)
	path := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}
	if path == "" {
		if os.Getenv("CI") == "true" {
			t.Fatal("missing: chromium, which the live page tests need")
		}
		t.Skip("skipped: the live page tests need chromium (Debian: apt-get install chromium)")
	}
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox,
		chromedp.UserDataDir(t.TempDir()))
	alloc, stopAlloc := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), opts...)
	ctx, stop := chromedp.NewContext(alloc)
	t.Cleanup(func() {
		stop()
		stopAlloc()
	})
	return ctx
}

// load pushes until the returned function is called.
func load(t *testing.T, dir string) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		p := weir.NewProducer(weir.ProducerOptions{
			Path: filepath.Join(dir, "weir.sock"), BatchRecords: 20,
			Linger: time.Millisecond,
		})
		tick := time.NewTicker(2 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			_ = p.Send(ctx, fmt.Appendf(nil, `{"order":%d,"item":"a thing"}`, i), func(weir.Outcome) {})
			if i%4 == 0 {
				<-tick.C
			}
		}
		_ = p.Close(context.WithoutCancel(ctx))
	}()
	return func() {
		cancel()
		<-done
	}
}

// view is the page in the browser.
type view struct {
	t   *testing.T
	ctx context.Context
	log fmt.Stringer // the daemon's
}

func (v view) do(steps ...chromedp.Action[chromedp.Void]) {
	v.t.Helper()
	if err := chromedp.Do(v.ctx, steps...); err != nil {
		v.t.Fatalf("%v\n%s", err, v.log)
	}
}

// eval evaluates a script in the page.
func eval[T any](v view, script string) T {
	v.t.Helper()
	got, err := chromedp.Run(v.ctx, chromedp.Evaluate[T](script))
	if err != nil {
		v.t.Fatalf("%s: %v\n%s", script, err, v.log)
	}
	return got
}

// until waits until script evaluates to true in the page.
func (v view) until(script string) {
	v.t.Helper()
	if _, err := chromedp.Run(v.ctx, chromedp.Poll[bool](script, chromedp.WithPollingInterval(50*time.Millisecond),
		chromedp.WithPollingTimeout(time.Minute))); err != nil {
		v.t.Fatalf("%s: %v; the page says %q\n%s", script, err, eval[string](v, "document.body.textContent"), v.log)
	}
}

// awaitRefreshes waits for n more refreshes, so that the page shows the current state.
func (v view) awaitRefreshes(n int) {
	v.t.Helper()
	v.until(fmt.Sprintf("Number(document.body.dataset.refreshes || 0) >= %d",
		eval[int](v, "Number(document.body.dataset.refreshes || 0)")+n))
}

func (v view) text(id string) string {
	v.t.Helper()
	return eval[string](v, `document.getElementById("`+id+`").textContent`)
}

func (v view) scheme(name string) {
	v.t.Helper()
	_, err := chromedp.Call(v.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}},
	})
	if err != nil {
		v.t.Fatal(err)
	}
}

// TestPage checks that in each typical situation the page shows what is wrong, since when, and what
// to do.
func TestPage(t *testing.T) {
	chromium := browser(t)
	for _, c := range []struct {
		name   string
		past   func(time.Duration, *history.Sample)
		args   []string
		maxAge string
		// waiting is the age of a record that an earlier run has left, while the endpoint is down.
		waiting time.Duration
		// begin sets up the situation.
		begin func(t *testing.T, dir string, end *flakyEndpoint)
		// The expected prefixes and levels of the three answers, and other text on the page.
		accepted, delivered, space, levels string
		more                               string
	}{
		{
			name:     "idle",
			past:     func(_ time.Duration, s *history.Sample) { *s = history.Sample{history.Used: 4 << 20} },
			accepted: "Records are being accepted", delivered: "Everything has been delivered",
			space:  "The log has space",
			levels: "good good good",
		},
		{
			name:     "load",
			begin:    func(t *testing.T, dir string, _ *flakyEndpoint) { t.Cleanup(load(t, dir)) },
			accepted: "Records are being accepted", delivered: "", space: "The log has space", levels: "good good good",
		},
		{
			name: "outage", past: pastOutage(20*time.Minute, 0), waiting: 20 * time.Minute,
			begin:    func(t *testing.T, dir string, _ *flakyEndpoint) { t.Cleanup(load(t, dir)) },
			accepted: "Records are being accepted", delivered: "Nothing has been delivered since ", space: "The log",
			levels: "good bad good", more: "(20 min",
		},
		{
			name: "refusing",
			begin: func(t *testing.T, dir string, _ *flakyEndpoint) {
				for i := range 3 {
					weirtest.PushText(t, dir, fmt.Sprintf("bad order %d", i))
				}
				launchtest.Until(t, "three final dead letters", func() bool {
					weirtest.PushText(t, dir, "good order")
					out, _ := weirtest.Run(t, dir, "status")
					return strings.Contains(out, "3 records are dead")
				})
			},
			accepted: "Records are being accepted", delivered: "3 records are dead.",
			space:  "The log has space",
			levels: "good warn good", more: "weir open",
		},
		{
			name: "full", past: pastOutage(50*time.Minute, 0), waiting: 50 * time.Minute,
			args: []string{"--sink-url", "http://127.0.0.1:1/orders"},
			begin: func(t *testing.T, dir string, _ *flakyEndpoint) {
				for range 50 {
					weirtest.PushText(t, dir, strings.Repeat("a long order ", 1<<16))
				}
			},
			accepted: "Records are being accepted", delivered: "Nothing has been delivered since ",
			space:  "The log will be full in about",
			levels: "good bad bad",
		},
		{
			name: "loss",
			past: func(_ time.Duration, s *history.Sample) { *s = history.Sample{} },
			begin: func(t *testing.T, dir string, end *flakyEndpoint) {
				weirtest.PushText(t, dir, "a delivered order")
				weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 })
				end.down.Store(true)
				for range 3 {
					weirtest.PushText(t, dir, "an order")
				}
			},
			maxAge:   "2s",
			accepted: "Records are being accepted", delivered: "weir has lost ", space: "The log has space",
			levels: "good bad good", more: "Given up: ",
		},
		{
			name: "recovered", past: pastOutage(40*time.Minute, 20*time.Minute),
			begin:    func(t *testing.T, dir string, _ *flakyEndpoint) { t.Cleanup(load(t, dir)) },
			accepted: "Records are being accepted", delivered: "", space: "The log has space", levels: "good good good",
			more: "Deliveries last failed from ",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			t.Setenv("WEIR_WAB_MAX_BYTES", "64MiB")
			t.Setenv("WEIR_WAB_SEGMENT_BYTES", "1MiB")
			t.Setenv("WEIR_DRAIN_MAX_AGE", cmp.Or(c.maxAge, "0s"))
			end, dir := newFlakyEndpoint(t), "weir-data"
			seedHistory(t, dir, c.past)
			if c.waiting > 0 {
				seedRecord(t, dir, c.waiting)
				end.down.Store(true)
			}
			p, addr := weirtest.StartWithPage(t, dir, append([]string{
				"--sink", "http", "--sink-url",
				end.URL + "/orders?token=s3cret",
			}, c.args...)...)
			if c.begin != nil {
				c.begin(t, dir, end)
			}
			v := view{t: t, ctx: chromium, log: p.Log}
			v.do(chromedp.EmulateViewport(1200, 900), chromedp.Navigate("http://"+addr+"/"))
			v.scheme("light")
			v.until(`["accepted", "delivered", "space"].map(id => document.getElementById(id).className).join(" ") === "` + c.levels + `"`)
			v.until(`document.body.textContent.includes("` + c.more + `")`)
			v.until(`document.querySelectorAll("canvas").length === 6`)
			for id, want := range map[string]string{
				"accepted": c.accepted, "delivered": c.delivered,
				"space": c.space,
			} {
				v.until(`document.getElementById("` + id + `").textContent.startsWith("` + want + `")`)
			}
			if body := eval[string](v, "document.body.textContent"); strings.Contains(body, "s3cret") ||
				strings.Contains(body, "maintenance") || strings.Contains(body, "amount") {
				t.Errorf("the public page leaks the sink's secrets or responses: %s", body)
			}
			if n := eval[int](v,
				`[...document.querySelectorAll("section, canvas, [role=region], ul, button")].filter(e => !e.closest("[hidden]") && !(e.getAttribute("aria-label") || e.textContent.trim() || document.getElementById(e.getAttribute("aria-labelledby")))).length`); n != 0 {
				t.Errorf("%d parts have no name for a screen reader", n)
			}
			v.until(`document.getElementById("balance").innerText.includes("/orders") &&
				document.getElementById("balance").offsetTop < document.getElementById("rates").offsetTop`)
			v.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
			v.awaitRefreshes(1)
			if width := eval[int](v, "document.documentElement.scrollWidth"); width != 390 {
				t.Errorf("on a phone the page is %d wide, want 390", width)
			}
			if top := eval[float64](v, `document.getElementById("space").getBoundingClientRect().bottom`); top > 844 {
				t.Errorf("on a phone the answers end at %v, below the first screen", top)
			}
		})
	}
}

func TestPageListsTheReceivers(t *testing.T) {
	chromium := browser(t)
	t.Chdir(t.TempDir())
	const urls = "weida+unix://first.sock/records,weida+unix://second.sock/records"
	p, addr := weirtest.StartWithPage(t, "weir-data", "--sink", "weida", "--sink-url", urls)
	v := view{t: t, ctx: chromium, log: p.Log}
	v.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile), chromedp.Navigate("http://"+addr+"/"))
	v.until(`/first.*down.*no such file.*second.*down/s.test(document.getElementById("receivers").innerText)`)
	if eval[bool](v, `document.getElementById("uplink").hidden || document.documentElement.scrollWidth > 390`) {
		t.Error("the table is hidden, or makes the page wider than a phone")
	}
}

// A proxy adds the two features to the status of a real daemon, with markup in each text that a server can choose.
func TestPageShowsAnOutboxAndTheHandoff(t *testing.T) {
	chromium := browser(t)
	t.Chdir(t.TempDir())
	p, addr := weirtest.StartWithPage(t, "weir-data")
	const markup = "<img src=x>"
	st := statusWithOutboxAndHandoff(t, markup)
	routes := http.NewServeMux()
	routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: addr}))
	routes.HandleFunc("/api/v1/status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(st) // the browser may have gone
	})
	proxy := httptest.NewServer(routes)
	defer proxy.Close()

	v := view{t: t, ctx: chromium, log: p.Log}
	v.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile), chromedp.Navigate(proxy.URL))
	v.awaitText("dead-more", "has the dead letters of its rows")
	shown := eval[string](v, "document.body.innerText")
	for _, want := range []string{
		"standby; " + markup + `\u202e holds the lease`, "about 1,200", "+ withdrawn",
		"204 records", "37 records; the oldest has waited 1 s", "2: 0 adopted, 1 unclaimed", markup + ": no sink, 9 records",
	} {
		if !strings.Contains(shown, want) {
			t.Errorf("the page lacks %q:\n%s", want, shown)
		}
	}
	if eval[bool](v, `document.images.length > 0 || document.documentElement.scrollWidth > 390`) {
		t.Error("the page obeys the markup, or is wider than a phone")
	}
}

func statusWithOutboxAndHandoff(t *testing.T, text string) (st admin.Status) {
	if err := launch.Admin("weir-data/admin.sock").Call(t.Context(), http.MethodGet, "/api/v1/status", &st); err != nil {
		t.Fatal(err)
	}
	st.Sinks[0].Balance.Withdrawn = 3
	st.Sources = append(st.Sources, admin.SourceState{Name: "outbox", Type: "outbox", Outbox: &outboxsource.Status{
		Table: "outbox", Role: outboxsource.RoleStandby, Holder: text + "\u202e", EstimatedRows: 1200, Warnings: []string{text},
	}})
	st.Handoff = &handoff.Status{
		CopiedRecords: 204, UncopiedRecords: 37, UncopiedAgeSeconds: 1, ListedAt: new(time.Now()), OtherBacklogs: 2,
		UnclaimedBacklogs: 1, Backlogs: []handoff.BacklogStatus{
			{Name: text, State: handoff.BacklogNoSink, Records: 9},
			{Name: strings.Repeat("long", 20), State: handoff.BacklogHeld},
		},
	}
	return st
}

// TestOwnersPage operates the weir open page with the keyboard, then checks that the page notices
// when the daemon dies.
func TestOwnersPage(t *testing.T) {
	chromium := browser(t)
	t.Chdir(t.TempDir())
	end, dir := newFlakyEndpoint(t), "weir-data"
	p := weirtest.Start(t, dir, "--sink", "http", "--sink-url", end.URL)
	for i := range 2 {
		weirtest.PushText(t, dir, fmt.Sprintf("bad order %d \u202egnp.exe", i))
	}
	_, address := openOwnersPage(t, dir)
	v := view{t: t, ctx: chromium, log: p.Log}
	v.do(chromedp.EmulateViewport(1200, 900), chromedp.Navigate(address))
	v.until(`document.querySelectorAll("#dead tr").length === 3`)
	if dead := v.text("dead"); !strings.Contains(dead, `field "amount" is no number`) ||
		!strings.Contains(dead, "422") || !strings.Contains(dead, "parked") {
		t.Errorf("dead letters %q", dead)
	}
	for range 2 {
		resp, err := http.Get(strings.TrimSpace(address))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusForbidden {
			t.Errorf("the address works again: %s", resp.Status)
		}
	}

	v.press("#dead tr:nth-child(2) td:last-child button:nth-child(1)")
	v.until(`document.getElementById("letter").open && document.getElementById("letter-text").textContent.includes("bad order")`)
	if text := v.text("letter-text"); !strings.Contains(text, `\u202egnp.exe`) {
		t.Errorf("the record can change the direction of text: %q", text)
	}
	v.do(chromedp.KeyEvent("\x1b"))
	v.until(`!document.getElementById("letter").open`)
	v.do(chromedp.EmulateViewport(390, 844))
	v.until(`(document.querySelector("details").open = true) && document.documentElement.scrollWidth <= 390 &&
		[...document.querySelectorAll("#dead button")].every(b => b.getBoundingClientRect().right <= 390)`)
	v.until(`[...document.querySelectorAll("#dead td.n")].slice(0, 3)
		.map(td => getComputedStyle(td, "::before").content).join() === '"Status","Attempts","Size"'`)
	eval[bool](v, "(window.confirm = () => true)()")
	v.press("#dead tr:nth-child(2) td:last-child button:nth-child(3)")
	v.until(`document.querySelectorAll("#dead tr").length === 2`)
	v.press("#pause")
	v.until(`document.getElementById("delivered").textContent.includes("paused")`)
	v.press("#pause")
	v.until(`document.getElementById("delivered").textContent.includes("1 record is parked")`)

	p.Kill()
	v.until(`document.getElementById("accepted").textContent.includes("is not responding")`)
	v.until(`["accepted", "delivered", "space"].map(id => getComputedStyle(document.getElementById(id)).filter)
		.join() === "none,grayscale(1),grayscale(1)"`)
	if title := eval[string](v, "document.title"); title != "! weir" {
		t.Errorf("title %q", title)
	}
}

// Another website opened in a local browser cannot read the status or change anything, by any means
// that the browser offers.
func TestAnotherPageReadsNothing(t *testing.T) {
	chromium := browser(t)
	dir := filepath.Join(t.TempDir(), "data")
	p, addr := weirtest.StartWithPage(t, dir)
	evil := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(w, `<!DOCTYPE html><title>waits</title><iframe id="frame" src="http://%[1]s/"></iframe><iframe name="posted"></iframe>
<form id="form" method="post" target="posted" enctype="text/plain" action="http://%[1]s/api/v1/drain/pause"><input name="x"></form>
<script src="http://%[1]s/api/v1/status"></script><script>
(async () => {
	const read = [];
	for (const path of ["api/v1/status", "api/v1/deadletters", "api/v1/history", "metrics", ""]) {
		for (const options of [{}, { mode: "no-cors" }, { credentials: "include" }, { method: "POST", mode: "no-cors", body: "{}" }]) {
			try {
				const text = await (await fetch("http://%[1]s/" + path, options)).text();
				if (text) read.push(path + ": " + text);
			} catch {}
		}
	}
	document.getElementById("form").submit();
	try { read.push(document.getElementById("frame").contentDocument.body.textContent); } catch {}
	await fetch("http://%[1]s/api/v1/drain/pause", { method: "POST", mode: "no-cors" }).catch(() => {});
	document.title = "read: " + read.join();
})();
</script>`, addr)
	}))
	defer evil.Close()
	view{t: t, ctx: chromium, log: p.Log}.do(chromedp.Navigate("about:blank")) // starts the browser
	for _, host := range []string{"127.0.0.1", "localhost"} {
		// In the same tab, the end of the last page's form would pass for the load of this page.
		tab, closeTab := chromedp.NewContext(chromium)
		defer closeTab()
		v := view{t: t, ctx: tab, log: p.Log}
		v.do(chromedp.Navigate(strings.Replace(evil.URL, "127.0.0.1", host, 1)))
		v.until(`document.title.startsWith("read:")`)
		if title := eval[string](v, "document.title"); title != "read:" {
			t.Errorf("from %s it says %q, want nothing", host, title)
		}
	}
	if st := weirtest.StatusOf(t, dir); st.Paused {
		t.Error("delivery was paused")
	}
}

// TestBrokerPage checks a broker's page before and after its messages are consumed.
func TestBrokerPage(t *testing.T) {
	chromium, dir := browser(t), t.TempDir()
	weida := launchtest.Build(t, "cmd/weida")
	t.Chdir(dir)
	p := launchtest.Start(t, exec.Command(weida, "broker", "run", "--queue", "/orders", "--anybody", "--listen",
		"127.0.0.1:0", "--admin", "127.0.0.1:0"))
	address := p.AwaitLine(p.Out, "")
	command := func(args ...string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), weida, args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	page := regexp.MustCompile(`admin="?(127\.0\.0\.1:\d+)`)
	log := p.AwaitText(p.Log, page.MatchString)
	v := view{t: t, ctx: chromium, log: p.Log}
	v.do(chromedp.EmulateViewport(1200, 500), chromedp.Navigate("http://"+page.FindStringSubmatch(log)[1]+"/"))
	v.scheme("light")
	v.until(`document.getElementById("processed").textContent.includes("Everything is processed")`)
	command("request", address, "--data", "an order")
	v.until(`document.getElementById("processed").textContent.includes("No consumers for /orders")`)
	v.screenshot("page-broker")
	v.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	v.until("innerWidth === 390")
	if width := eval[int](v, "document.documentElement.scrollWidth"); width != 390 {
		t.Errorf("on a phone the page is %d wide, want 390", width)
	}
	command("sub", address, "--queue", "--count", "1")
	v.until(`document.getElementById("processed").textContent.includes("Everything is processed")`)
}
