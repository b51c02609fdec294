//go:build browser

package operations

import (
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// A result is a page. It shows a link to the page and to its best sections, and hides the other sections.
const linksOfFirstResults = `[...document.querySelectorAll(".md-search-result__item")].slice(0, 3)
	.flatMap(result => [...result.querySelectorAll(":scope > a")])
	.map(link => link.pathname + link.hash)`

// The search ranks mostly by headings, and knows no word stems. If a task is not found, name its heading in the
// task's words. A page whose title has one of the words comes before its own sections, and may hide them.
func TestTheSearchFindsCommonTasks(t *testing.T) {
	chromium := browser(t)
	server := serveWebsite(t)
	v := view{t: t, ctx: chromium, log: &strings.Builder{}}
	v.do(chromedp.EmulateViewport(1400, 2000))

	for _, task := range []struct{ words, section string }{
		{"resend rejected events", "operations/runbook.html#resend-rejected-events"},
		{"postgresql outbox", "guides/outbox.html"},
		{"environment variables", "operations/environment.html"},
		{"no persistent disk", "operations/ephemeral-disks.html"},
		{"disk full", "operations/runbook.html#the-disk-is-full"},
		{"rotate encryption key", "operations/runbook.html#rotate-the-encryption-key"},
		{"delete personal data", "operations/security.html#erase-records-to-delete-personal-data"},
		{"find a missing event", "operations/monitoring.html#find-a-missing-record-or-event"},
		{"prometheus alerts", "operations/monitoring.html#alerts"},
		{"after a database restore", "operations/replay.html#replay-after-a-database-restore"},
	} {
		v.do(chromedp.Navigate(server.URL + "/?q=" + url.QueryEscape(task.words)))
		v.until(`document.querySelectorAll(".md-search-result__item").length >= 3`)
		if links := eval[[]string](v, linksOfFirstResults); !slices.Contains(links, "/docs/"+task.section) {
			t.Errorf("%q finds %q, want %s among them", task.words, links, task.section)
		}
	}
}
