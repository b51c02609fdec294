package outcome

import (
	"regexp"

	"github.com/weir-agent/weir/internal/format/redact"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// errorCodes matches the start of a reason, whose numbers are not from a record.
var errorCodes = regexp.MustCompile(`^[A-Za-z ]*\d{3}:? (Code: \d+)?`)

// HideValues removes the values of records from the errors of a database.
func HideValues(records []record.Record, out []sinks.Outcome) {
	byReason := map[string]*string{}
	var messages []*string
	for _, o := range out {
		isServerError := o.Status != 0 && (o.Verdict == sinks.Reject || o.Verdict == sinks.Retry)
		if isServerError && byReason[o.Reason] == nil {
			message := errorCodes.ReplaceAllString(o.Reason, "")
			byReason[o.Reason] = &message
			messages = append(messages, &message)
		}
	}
	redact.Words(records, messages...)
	for i, o := range out {
		if message := byReason[o.Reason]; message != nil {
			out[i].Reason = sinks.CleanReason(errorCodes.FindString(o.Reason) + *message)
		}
	}
}
