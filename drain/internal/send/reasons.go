package send

import (
	"github.com/weir-agent/weir/internal/format/redact"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// shownReasons maps the reasons of a call's outcomes to the same texts without the values of its records.
type shownReasons map[string]string

// reasonsToShow returns nil if no reason can quote a record.
func reasonsToShow(records []record.Record, out []sinks.Outcome) (shown shownReasons) {
	var reasons []string
	for i := range out {
		o := &out[i]
		hasAnswer := o.Reason != "" && !isUnsent(o) && (!o.TimedOut || o.Status != 0)
		if _, isKnown := shown[o.Reason]; !hasAnswer || isKnown {
			continue
		}
		if shown == nil {
			shown = shownReasons{}
		}
		shown[o.Reason] = ""
		reasons = append(reasons, o.Reason)
	}
	if shown == nil {
		return nil
	}
	for i, text := range redact.Reasons(records, reasons...) {
		shown[reasons[i]] = text
	}
	return shown
}

func isUnsent(o *sinks.Outcome) bool {
	return o.Unsent && (o.Verdict == sinks.Retry || o.Verdict == sinks.Hold)
}
