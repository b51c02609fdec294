//go:build browser && (linux || darwin)

package web

import (
	"context"
	"encoding/base64"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
)

var screenshot = flag.String("screenshot", "", "file for a picture of the page in TestBrowser")

// servePackage builds the TypeScript package and serves its directory.
func servePackage(t *testing.T) string {
	_, err := exec.LookPath("npm")
	launchtest.Missing(t, err)
	from, dir := filepath.Join(launchtest.Root(), "clients", "typescript-weida"), t.TempDir()
	for _, name := range []string{"src", "examples"} {
		weidatest.Succeed(t, os.CopyFS(filepath.Join(dir, name), os.DirFS(filepath.Join(from, name))))
	}
	for _, name := range []string{".npmrc", "package.json", "package-lock.json", "tsconfig.json"} {
		text, err := os.ReadFile(filepath.Join(from, name))
		weidatest.Succeed(t, err)
		weidatest.Succeed(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
	build := exec.CommandContext(t.Context(), "sh", "-c", "npm ci --prefer-offline --ignore-scripts && npm run build")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	site := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(site.Close)
	return site.URL
}

// tab is a page in a headless Chromium.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// openTab starts a browser that trusts every certificate, and for WebTransport the given key at the given address.
func openTab(t *testing.T, addr string, key weida.Fingerprint) tab {
	path, err := exec.LookPath("chromium")
	launchtest.Missing(t, err)
	alloc, stopAlloc := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), append(
		chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox, chromedp.IgnoreCertErrors,
		chromedp.Flag("origin-to-force-quic-on", addr),
		chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(key[:])),
		chromedp.WindowSize(900, 600), chromedp.WSURLReadTimeout(weidatest.TestTimeout))...)
	ctx, stop := chromedp.NewContext(alloc)
	t.Cleanup(func() {
		stop()
		stopAlloc()
	})
	return tab{t, ctx}
}

func (p tab) run(action chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	weidatest.Succeed(p.t, chromedp.Do(p.ctx, action))
}

// eval returns the value of a script as text.
func (p tab) eval(format string, args ...any) string {
	p.t.Helper()
	text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](fmt.Sprintf("String(eval(%q))",
		fmt.Sprintf(format, args...))))
	weidatest.Succeed(p.t, err)
	return text
}

func (p tab) await(script, part string) {
	p.t.Helper()
	launchtest.Until(p.t, script+" to have "+part, func() bool { return strings.Contains(p.eval("%s", script), part) })
}

func TestBrowser(t *testing.T) {
	testtier.Full(t)
	if weidatest.BuildTags != "" {
		t.Skip("the build tags make no difference to a browser")
	}
	site, tokenFile := servePackage(t), filepath.Join(t.TempDir(), "token")
	reader := strings.TrimSpace(weidatest.Run(t, nil, "token", tokenFile).Out)
	token, err := os.ReadFile(tokenFile)
	weidatest.Succeed(t, err)
	b := startWebBroker(t, fmt.Sprintf("origins = [%q]\nwebtransport = true\n%spublish = ['*']\nconsume = [%q]\n",
		site, openQueue, reader))
	key, err := weida.ParseFingerprint(b.key)
	weidatest.Succeed(t, err)
	front, page := startNginx(t, b.plain), openTab(t, b.web, key)
	const state = `document.querySelector("#state").textContent`
	consume := func(token []byte) {
		page.eval(`const f = document.forms[0]; f.address.value = %q; f.token.value = %q; f.plain.checked = false;
			f.requestSubmit()`, "web://"+front+"/q", token)
	}

	// The same page under another name has another origin.
	page.run(chromedp.Navigate(strings.Replace(site, "127.0.0.1", "localhost", 1) + "/examples/live.html"))
	consume(token)
	page.await(state, "lists this page's origin")
	b.AwaitText(b.Log, weidatest.Contains("may not connect"))

	page.run(chromedp.Navigate(site + "/examples/live.html"))
	consume(nil)
	page.await(state, "may not consume")

	// The page keeps only its last rows, so note each as it is added.
	page.eval(`window.shown = []; new MutationObserver((changes) => changes.forEach((c) =>
		c.addedNodes.forEach((row) => shown.push(row.cells[1].textContent + "\n")))
	).observe(document.querySelector("tbody"), { childList: true })`)
	consume(token)
	const markup = `<img src=x onerror="document.title='run'"><b>grüße</b> `
	// killAndBalance kills the broker twice while the page receives the records of f.
	killAndBalance := func(f *forwarding, prefix, lost string) {
		for kills := 0; ; kills++ {
			record := fmt.Sprintf("%s%d.\n", prefix, f.sent.AckedCount()+50)
			page.await(fmt.Sprintf("shown.includes(%q)", record), "true")
			if kills == 2 {
				break
			}
			b.Kill()
			page.await(state, lost)
			b.start()
		}
		f.balance(t, func() string { return page.eval(`shown.join("")`) })
		f.Kill()
	}
	udp := startFirewall(t, b.quic)
	udp.Blocked.Store(true)
	killAndBalance(forward(t, markup, "weida://"+b.key+"@"+udp.addr+"/q", b.via(front)), markup, "Reconnecting")
	if got := page.eval(`document.title + document.querySelectorAll("td *").length`); got != "Live records0" {
		t.Errorf("a record was taken for HTML: %s", got)
	}
	if *screenshot != "" {
		picture, err := chromedp.Run(page.ctx, chromedp.CaptureScreenshot())
		weidatest.Succeed(t, err)
		weidatest.Succeed(t, os.WriteFile(*screenshot, picture, 0o600))
	}

	// Over WebTransport alone, where the page learns of a kill from the next broker.
	page.run(chromedp.Navigate(site + "/examples/live.html"))
	page.eval(`window.shown = [];
		window.WebSocket = class { constructor() { setTimeout(() => this.onclose()) } close() {} };
		import("/dist/index.js").then(async (weida) => {
			const [address, options] = [%q, { token: %q, webTransport: true }];
			const [client, large] = [await weida.connect(address, options), "x".repeat(3e6)];
			await Promise.all([large, ...Array(40).fill("x".repeat(7e4))].map((text) => client.enqueue(text)));
			await client.close();
			for await (const m of await weida.consume(address, { ...options, prefetch: 200 })) {
				if (m.text() === large) window.large = "arrived";
				if (m.text().startsWith("quic ")) shown.push(m.text() + "\n");
				m.settle();
			}
		}).catch((error) => (window.large = error.message))`, "web://"+b.web+"/q", token)
	if page.await("window.large !== undefined", "true"); page.eval("window.large") != "arrived" {
		t.Fatal(page.eval("window.large"))
	}
	killAndBalance(forward(t, "quic ", "weida://"+b.key+"@"+b.quic+"/q"), "quic ", "")

	// Without a proxy: requests to a server that lacks WebTransport, a subscription, and server-sent events.
	input, lines := weidatest.InputPipe(t)
	_, echo := weidatest.Serve(t, nil, "--echo", "--origin", site, "web://127.0.0.1:0/p")
	_, pub := weidatest.Serve(t, input, "--pub", "--topics", "--subscribers", "2", "--origin", site, "web://127.0.0.1:0/p")
	_, echo, _ = strings.Cut(echo, "@")
	_, pub, _ = strings.Cut(pub, "@")
	page.run(chromedp.Navigate(site + "/examples/live.html"))
	page.eval(`window.got = [];
		new EventSource(%q).onmessage = (event) => got.push("event " + JSON.parse(event.data).text);
		import("/dist/index.js").then(async (weida) => {
			const reply = await (await weida.connect(%q, { webTransport: true })).request("x".repeat(3e6));
			got.push("reply " + reply.payload.length);
			got.push("queue " + await (await weida.connect(%q)).enqueue("x"));
			for await (const m of await weida.subscribe(%q, { filters: ["eur.*"] })) got.push("message " + m.text());
		})`, "https://"+strings.Replace(pub, "/p", "/weida/events/p?filter=eur.*", 1), "web://"+echo,
		"web://"+b.web+"/q", "web://"+pub)
	fmt.Fprint(lines, "usd.chf\t0.80\neur.chf\t0.94\n")
	page.await("got.length", "4")
	if got := page.eval("got.sort()"); got != "event 0.94,message 0.94,queue stored,reply 3000000" {
		t.Errorf("got %s", got)
	}

	// A session that opens and then carries nothing gives way to a WebSocket.
	page.run(chromedp.Navigate(site + "/examples/live.html"))
	page.eval(`window.got = [];
		window.WebTransport = class {
			ready = Promise.resolve(); closed = new Promise(() => {}); close() {}
			async createBidirectionalStream() {
				return { readable: new ReadableStream(), writable: new WritableStream() };
			}
		};
		import("/dist/index.js").then(async (weida) => {
			got.push(await (await weida.connect(%q, { webTransport: true })).enqueue("x"));
		})`, "web://"+b.web+"/q")
	page.await("got", "stored")

	// More event streams than a browser has connections of HTTP/1.1.
	page.eval(`window.streams = Array.from({ length: 8 }, () => new EventSource(%q))`,
		"https://"+strings.Replace(pub, "/p", "/weida/events/p", 1))
	page.await("streams.every((s) => s.readyState === EventSource.OPEN)", "true")
}
