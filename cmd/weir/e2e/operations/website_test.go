//go:build browser

package operations

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// serveWebsite builds the manual's website, which fails for a warning, and serves it.
func serveWebsite(t *testing.T) *httptest.Server {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "../../../../site/build", dir).CombinedOutput(); err != nil {
		t.Fatalf("site/build: %v\n%s", err, out)
	}
	files := http.FileServer(http.Dir(dir))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The browser then makes no request to another host, and reports each attempt to the page.
		w.Header().Set("Content-Security-Policy", "default-src 'self' 'unsafe-inline' data:")
		files.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server
}

// The manual's website builds without a warning, finds a section by its words, and loads nothing from another host.
func TestTheWebsiteFindsAPage(t *testing.T) {
	chromium := browser(t)
	server := serveWebsite(t)
	v := view{t: t, ctx: chromium, log: &strings.Builder{}}
	wantNothingBlocked := func() {
		t.Helper()
		blocked := eval[string](v, `(() => {
			const reports = new ReportingObserver(() => {}, { types: ["csp-violation"], buffered: true });
			reports.observe();
			return reports.takeRecords().map(report => report.body.blockedURL).join(" ");
		})()`)
		if blocked != "" {
			t.Errorf("the page has tried to load %s", blocked)
		}
	}

	const result = `a[href*="guides/order.html"][href$="#busy-keys"]`
	v.do(chromedp.EmulateViewport(1400, 900), chromedp.Navigate(server.URL+"/?q=busy+keys"))
	v.until(`document.querySelector('.md-search-result ` + result + `') !== null`)
	wantNothingBlocked()

	v.do(chromedp.Navigate(eval[string](v, `document.querySelector('.md-search-result `+result+`').href`)))
	v.until(`document.querySelector(":target").textContent.startsWith("Busy keys")`)
	wantNothingBlocked()

	v.do(chromedp.Navigate(server.URL + "/docs/operations/monitoring.html"))
	v.until(`[...document.querySelectorAll("article img")].slice(0, 6).every(img => img.width > 500 && img.closest("a").href === img.src)`)
	v.do(chromedp.Navigate(server.URL + "/CONTRIBUTING.html"))
	v.until(`document.querySelectorAll("#adding-a-source + p + ol > li").length === 4`)
}
