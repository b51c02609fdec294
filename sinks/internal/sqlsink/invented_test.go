package sqlsink

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func TestARowHasNoInventedValue(t *testing.T) {
	type columns = map[string]string
	both := columns{"customer": "{.customer}", "cents": "{.cents}", "host": "{host}"}
	timed := columns{"cents": "{.cents}", "at": "{time}"}
	for _, c := range []struct {
		columns         columns
		hasPayload      bool
		payload, reason string
	}{
		{both, false, `{"data":{"cents":1}}`, "none of the fields {.cents}, {.customer}"},
		{both, false, `{"cents":1}`, ""},
		{both, false, `{"customer":null}`, ""},
		{both, true, `{}`, ""},
		{columns{"cents": "{.cents}", "customer": "{.customer|unknown}"}, false, `{}`, ""},
		{columns{"cents": "{.cents}", "text": "{message}"}, false, `{}`, ""},
		{timed, true, `{"at":"01/02/2020 10:00"}`, "cannot read: write it like 2026-09-21T16:13:20+02:00 ({.at})"},
		{timed, true, `{"at":{"seconds":1}}`, "{.at}"},
		{timed, false, `{"at":"2020-02-01T10:00:00Z"}`, ""},
		{timed, false, `{"cents":1}`, ""},
		{timed, false, `{"cents":1,"at":"-"}`, ""},
		{both, false, `{"cents":1,"at":"yesterday"}`, ""},
	} {
		fields := FieldsOf(c.columns)
		var rule Rule
		if !c.hasPayload {
			rule = WithoutPayload(fields)
		}
		out := make([]sinks.Outcome, 1)
		b := sinks.Batch{Records: []record.Record{{Payload: []byte(c.payload)}}}
		rows := Rows(b, out, rule, field.NewReader("{.at}", ""), fields, "")
		if (len(rows) == 1) != (c.reason == "") || !strings.Contains(out[0].Reason, c.reason) {
			t.Errorf("%+v: %d rows, %+v", c, len(rows), out[0])
		}
	}
}
