package main

import (
	_ "embed"
	"fmt"
	"strings"
)

//go:embed adminapi.txt
var adminIntro string

// route describes one route of the admin API, and the command that uses it.
type route struct{ pattern, parameters, effect, command string }

var routes = []route{
	{"GET /", "", "The status page.", ""},
	{"GET /healthz", "", "200 while the daemon runs.", ""},
	{"GET /readyz", "", "200 if weir is ready, or 503 with the reasons.", ""},
	{"GET /metrics", "", "The [metrics](metrics.md), for Prometheus.", ""},
	{"GET /api/v1/status", "", "The status, as JSON.", "status --json"},
	{"GET /api/v1/history", "`since`, in Unix seconds", "The samples of the page's charts, as JSON arrays.", ""},
	{
		"GET /api/v1/deadletters", "on the socket: `sink`, `where`, and `after` with a record's `place`",
		"The oldest 100 records of the DLQ, as JSON. Only the socket shows their events and reasons.", "",
	},
	{"GET /api/v1/deadletter/{id}", "", "The payload of one such record, or 404.", "deadletter show"},
	{"GET /api/v1/deadletter/{id}/event", "`sink`", "That record with its fields and body, as JSON.", "deadletter show"},
	{"POST /api/v1/deadletter/requeue", "a selection", "Sends those records again.", "deadletter requeue"},
	{"POST /api/v1/deadletter/drop", "a selection", "Deletes those records.", "deadletter drop --yes"},
	{"POST /api/v1/deadletter/preview-drop", "a selection", "Counts what a drop would delete.", "deadletter drop"},
	{"POST /api/v1/drain/pause", "`sink`", "Pauses delivery.", "drain pause"},
	{"POST /api/v1/drain/resume", "`sink`", "Resumes it, or answers 409 if the sink is held.", "drain resume"},
	{"POST /api/v1/drain/flush", "", "Sends partial batches now.", "drain wait"},
	{
		"POST /api/v1/drain/set-aside", "`id` (required), `sink`",
		"Makes a dead letter of the record in the way.", "drain set-aside",
	},
	{"POST /api/v1/drain/skip-unreadable", "", "Ends the wait for unreadable records.", "drain skip-unreadable"},
	{"POST /api/v1/drain/discard", "`sink` (required)", "Gives up the backlog.", "drain discard"},
	{"POST /api/v1/drain/store-cursors", "", "Saves the cursors now.", "where"},
	{"POST /api/v1/files/scan", "", "Looks for new tailed files and lines now.", "drain wait"},
	{"POST /api/v1/handoff/adopt", "`backlog`", "Lets weir adopt backlogs of another destination.", "drain adopt"},
	{"POST /api/v1/handoff/list", "", "Lists the hand-off's bucket soon. The status is `busy` until then.", "drain wait"},
	{
		"POST /api/v1/outbox/rest", "a JSON body with each source's `mark` from the previous response",
		"Counts the [outbox rows](../sources/outbox.md#waiting-for-rows) that were committed before the first request, as JSON.",
		"drain wait",
	},
	{"POST /api/v1/acknowledge", "", "Clears the reported losses.", "acknowledge"},
	{"POST /api/v1/reload", "", "Reloads, and lists the changes as JSON. An invalid file gets 422.", "reload"},
	{"POST /api/v1/segment/seal", "", "Seals the active segments.", "segment seal"},
	{"GET /api/v1/erase/preview", "`until`", "What an erasure would delete, as JSON.", "erase"},
	{
		"POST /api/v1/erase", "`wait` (required), `until`",
		"Erases delivered records, or answers 409 with what is left.", "erase --yes",
	},
	{"GET /api/v1/names", "`name`, `owner`", "The named producers, as JSON.", "name list"},
	{"POST /api/v1/names/forget", "`name` (required), `owner`", "Forgets a producer's position.", "name forget"},
	{"GET /debug/pprof/", "", "Go's runtime profiles.", ""},
	{"GET /debug/pprof/profile", "`seconds`", "A CPU profile.", ""},
	{"GET /debug/pprof/trace", "`seconds`", "An execution trace.", ""},
}

// adminAPI returns the reference of the admin API.
func adminAPI() string {
	var b strings.Builder
	b.WriteString(adminIntro)
	b.WriteString("\n| route | parameters | effect | used by |\n|---|---|---|---|\n")
	for _, r := range routes {
		if r.command != "" {
			r.command = "`weir " + r.command + "`"
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", r.pattern, r.parameters, r.effect, r.command)
	}
	return b.String()
}
