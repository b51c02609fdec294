package sqltest

import (
	_ "embed" // for the programs' output
	"strings"
	"testing"
)

// testdata/record.sh makes these files with the real programs.
var (
	//go:embed testdata/nginx.jsonl
	nginxLog string
	//go:embed testdata/pino.jsonl
	pinoLog string
	//go:embed testdata/python.jsonl
	pythonLog string
)

// WantOrdinaryLogs checks the output of nginx, pino and Python's logging.
func (d Database) WantOrdinaryLogs(t *testing.T) {
	const summer, winter = "2026-09-21 14:13:20.5", "2027-01-15 08:00:00"
	for _, c := range []struct {
		log, kind, template string
		want                []string
	}{
		{nginxLog, "numeric(9,3)", "{.upstream_time}", []string{"NULL", "NULL"}},
		{nginxLog, "int", "{.upstream_status|0}", []string{"0", "0"}},
		{nginxLog, "int", "{.status}", []string{"204", "204"}},
		{nginxLog, "text", "{.referer|none}", []string{"", "-"}},
		{pinoLog, "text", "{.module}", []string{"app", "billing"}},
		{pinoLog, "int", "{.req.id}", []string{"1", "2"}},
		{pinoLog, d.Timestamp, "{.time}", []string{summer, summer}},
		{pythonLog, d.Timestamp, "{.asctime}", []string{summer, winter, rejected}},
		{pythonLog, "date", "{.asctime}", []string{"2026-09-21", "2027-01-15", "2026-10-25"}},
	} {
		t.Run(c.template, func(t *testing.T) {
			s := d.Create(t, c.kind, c.template, "Europe/Berlin")
			lines := strings.Split(c.log, "\n")
			for i, text := range c.want {
				d.want(t, s, lines[i], text)
			}
		})
	}
}
