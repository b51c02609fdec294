package metrics

import (
	"github.com/weir-agent/weir/engine/handoff"
)

// handoffSeries lists the series that exist only with the hand-off.
var handoffSeries = []seriesDef{
	{"weir_handoff_copied_records", "Undelivered records that have a copy in the bucket, summed over the sinks.", nil},
	{"weir_handoff_uncopied_records", "Undelivered records that have no copy yet, and would be lost with the disk.", nil},
	{"weir_handoff_uncopied_age_seconds", "How long the oldest record without a copy has waited.", nil},
	{
		"weir_handoff_backlogs", "Other weirs' backlogs in the bucket: held by another weir, adopted by this one, or " +
			"unclaimed. Every weir of a fleet sees the same backlogs, so do not add them up.", []string{"state"},
	},
	{
		"weir_handoff_backlog_records", "Unfinished records in the backlogs that are adopted by this weir or unclaimed, " +
			"including those that weir has yet to read.", []string{"state"},
	},
	{"weir_handoff_unclaimed_age_seconds", "How long this weir has seen the oldest backlog without a lease.", nil},
	{"weir_handoff_refused_objects", "Objects that this weir cannot use, and has left in the bucket.", nil},
	{"weir_handoff_adoptions_total", "Backlogs that this weir has begun to deliver.", nil},
	{
		"weir_handoff_expired_adoptions_total",
		"Adoptions from an expired lease. The records of the owner's last seconds may be lost.", nil,
	},
	{"weir_handoff_adopted_records_total", "Records that were read from adopted backlogs.", nil},
	{"weir_handoff_requests_total", "Requests to the bucket.", []string{"kind"}},
	{"weir_handoff_failed_requests_total", "Requests to the bucket that failed.", nil},
}

func collectHandoff(h *handoff.Status, gauge func(string, float64, ...string), count func(string, uint64, ...string)) {
	gauge("weir_handoff_copied_records", float64(h.CopiedRecords))
	gauge("weir_handoff_uncopied_records", float64(h.UncopiedRecords))
	gauge("weir_handoff_uncopied_age_seconds", h.UncopiedAgeSeconds)
	gauge("weir_handoff_backlogs", float64(h.HeldBacklogs()), "held")
	gauge("weir_handoff_backlogs", float64(h.AdoptedBacklogs), "adopted")
	gauge("weir_handoff_backlogs", float64(h.UnclaimedBacklogs), "unclaimed")
	gauge("weir_handoff_backlog_records", float64(h.RecordsInAdoptedBacklogs), "adopted")
	gauge("weir_handoff_backlog_records", float64(h.RecordsInUnclaimedBacklogs), "unclaimed")
	gauge("weir_handoff_unclaimed_age_seconds", h.UnclaimedAgeSeconds)
	gauge("weir_handoff_refused_objects", float64(h.RefusedObjects))
	count("weir_handoff_adoptions_total", h.Adoptions)
	count("weir_handoff_expired_adoptions_total", h.ExpiredAdoptions)
	count("weir_handoff_adopted_records_total", h.AdoptedRecords)
	count("weir_handoff_requests_total", h.Requests.Put, "put")
	count("weir_handoff_requests_total", h.Requests.Get, "get")
	count("weir_handoff_requests_total", h.Requests.Delete, "delete")
	count("weir_handoff_requests_total", h.Requests.List, "list")
	count("weir_handoff_failed_requests_total", h.FailedRequests)
}
