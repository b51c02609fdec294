package metrics

import (
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// outboxSeries lists the series that exist only for a source that relays an outbox table.
var outboxSeries = []seriesDef{
	{"weir_outbox_role", "1 for the source's current role, 0 for all others.", []string{"source", "role"}},
	{
		"weir_outbox_holder_info", "Always 1; the label names the weir that holds the lease, if that is known.",
		[]string{"source", "holder"},
	},
	{"weir_outbox_estimated_rows", "Rows that wait in the table, whether or not weir has read them.", []string{"source"}},
	{
		"weir_outbox_oldest_row_age_seconds", "Age of the oldest row that is not a dead letter; 0 at a standby.",
		[]string{"source"},
	},
	{"weir_outbox_rows", "Rows that weir has read, and that a sink has yet to confirm.", []string{"source", "state"}},
	{
		"weir_outbox_waiting_rows", "Rows that wait for a sink, whether or not weir has read them; absent at a standby.",
		[]string{"source", "sink"},
	},
	{"weir_outbox_max_rows", "The setting max_rows, which limits the sum of weir_outbox_rows.", []string{"source"}},
	{"weir_outbox_poll_seconds", "Duration of the last poll; 0 at a standby.", []string{"source"}},
	{"weir_outbox_read_rows_total", "Rows copied to the WAL. A row is read again in each term.", []string{"source"}},
	{"weir_outbox_finished_rows_total", "Rows that this weir has deleted or marked.", []string{"source"}},
	{"weir_outbox_terms_total", "Times that this weir began to read the table from its first row.", []string{"source"}},
	{"weir_outbox_queries_total", "Round trips to the database.", []string{"source"}},
	{"weir_outbox_errors_total", "Failed attempts to use the database.", []string{"source"}},
}

func collectOutbox(source string, o *outboxsource.Status, gauge func(string, float64, ...string),
	count func(string, uint64, ...string),
) {
	for _, role := range []string{outboxsource.RoleStarting, outboxsource.RoleRelaying, outboxsource.RoleStandby, outboxsource.RoleFailing} {
		gauge("weir_outbox_role", flag(o.Role == role), source, role)
	}
	gauge("weir_outbox_holder_info", 1, source, admin.Printable(o.Holder)) // a label must be valid UTF-8
	gauge("weir_outbox_estimated_rows", float64(o.EstimatedRows), source)
	gauge("weir_outbox_oldest_row_age_seconds", o.OldestRowSeconds, source)
	gauge("weir_outbox_rows", float64(o.OpenRows), source, "open")
	gauge("weir_outbox_rows", float64(o.HeldRows), source, "held")
	gauge("weir_outbox_rows", float64(o.DeadRows), source, "dead")
	for _, s := range o.Sinks {
		gauge("weir_outbox_waiting_rows", float64(s.Waiting), source, s.Name)
	}
	gauge("weir_outbox_max_rows", float64(o.MaxRows), source)
	gauge("weir_outbox_poll_seconds", o.PollSeconds, source)
	count("weir_outbox_read_rows_total", o.ReadRows, source)
	count("weir_outbox_finished_rows_total", o.FinishedRows, source)
	count("weir_outbox_terms_total", o.Terms, source)
	count("weir_outbox_queries_total", o.Queries, source)
	count("weir_outbox_errors_total", o.Errors, source)
}
