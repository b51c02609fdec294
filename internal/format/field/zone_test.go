package field

import (
	"errors"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/weir-agent/weir/wab/record"
)

func TestTheZoneAppliesToTimesWithoutOne(t *testing.T) {
	const appended = "2001-09-09T01:46:40Z"
	for _, c := range []struct {
		zone, text, want string
		err              error
	}{
		{"", "2026-09-21 14:13:20", "2026-09-21T14:13:20Z", nil},
		{"+05:30", "20260921194320", "2026-09-21T14:13:20Z", nil},
		{"America/New_York", "2026-09-21 10:13:20,000", "2026-09-21T14:13:20Z", nil},
		{"America/New_York", "Mon, 21 Sep 2026 14:13:20 GMT", "2026-09-21T14:13:20Z", nil},
		{"America/New_York", "1790000000", "2026-09-21T14:13:20Z", nil},
		{"Europe/Berlin", "2026-10-25 01:59:59", "2026-10-24T23:59:59Z", nil},
		{"Europe/Berlin", "2026-10-25 02:00:00", appended, errRepeatedHour},
		{"Europe/Berlin", "2026-10-25 03:00:00", "2026-10-25T02:00:00Z", nil},
		{"Europe/Berlin", "2026-03-29 02:30:00", appended, errSkippedHour},
		{"", "202609211413", appended, errEpochOrCompact},
		{"", "0", appended, errUnreadableTime},
	} {
		stored := record.Record{Payload: []byte(`{"at":"` + c.text + `"}`), Appended: time.Unix(1e9, 0)}
		r := NewReader("at", c.zone).Open(&stored, 0)
		if got := r.Get("time").Str; got != c.want || !errors.Is(r.TimeError(), c.err) {
			t.Errorf("%+v: %s, %v", c, got, r.TimeError())
		}
	}
}
