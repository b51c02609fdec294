package replay

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func TestTimeSpellings(t *testing.T) {
	now := time.Date(2026, 12, 29, 16, 0, 0, 0, time.FixedZone("CET", 3600))
	for want, spellings := range map[string][]string{
		"2026-12-29T13:00:00Z": {
			"2h", "2H", "-2h", "now-2h", "120m", "1h 60m", "2h ago", " 2 hours  ago", "120min", "2hrs", "7200 seconds",
			"14:00", "14:00:00", "today 14:00", "13:00 UTC", "2026-12-29 14:00", "2026-12-29T14:00", "2026-12-29t13:00:00z",
			"2026-12-29T08:00:00-05:00", "2026-12-29 15:00:00 +0200", "2026-12-29 13:00:00+00", "2026-12-29 13:00 UTC",
			"1798549200", "@1798549200", "1798549200000",
		},
		"2026-12-29T13:00:00.25Z": {"2026-12-29T13:00:00.25Z", "2026-12-29 14:00:00,250", "1798549200.25", "1798549200250"},
		"2026-12-29T15:00:00Z":    {"now", "0s"},
		"2026-12-29T08:30:00Z":    {"9:30", "6.5h"},
		"2026-12-28T15:00:00Z":    {"1d", "1 day", "Yesterday 16:00"},
		"2026-12-28T23:00:00Z":    {"today", "2026-12-29"},
		"2026-12-22T15:00:00Z":    {"1w", "7 days ago"},
		"1970-01-01T00:00:00Z":    {"1970-01-01T00:00:00Z"},
	} {
		for _, text := range spellings {
			got, late, err := ParseTime(text, now)
			if err != nil || !late.Equal(got) || got.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q is %v, %v; want %s", text, got, err, want)
			}
		}
	}
	for _, text := range []string{
		"", "0", "2", "2026", "20261229", "1M", "1 month", "+2h", "--2h", "25:00", "2026-02-30", "12/11/2026",
		"2026-12-29 14:00 CST", "2026-12-29-14:00", "0001-01-01", "9999-01-01", "9999999999", strings.Repeat("1h", 99),
	} {
		if got, _, err := ParseTime(text, now); err == nil {
			t.Errorf("%q is %v, want an error", text, got)
		}
	}
}

func TestTimesWithTwoReadings(t *testing.T) {
	for _, c := range []struct{ zone, text, early, late string }{
		{"Europe/Berlin", "2026-10-25 02:30", "2026-10-25T00:30:00Z", "2026-10-25T01:30:00Z"},
		{"Europe/Berlin", "2026-03-29 02:30", "2026-03-29T00:30:00Z", "2026-03-29T01:30:00Z"}, // skipped
		{"Europe/Berlin", "2026-10-25 03:00", "2026-10-25T02:00:00Z", "2026-10-25T02:00:00Z"},
		{"Europe/Berlin", "2026-10-25 02:30+01:00", "2026-10-25T01:30:00Z", "2026-10-25T01:30:00Z"},
		{"America/New_York", "2026-11-01 01:30", "2026-11-01T05:30:00Z", "2026-11-01T06:30:00Z"},
		{"Australia/Lord_Howe", "2026-04-05 01:45", "2026-04-04T14:45:00Z", "2026-04-04T15:15:00Z"},
		// It is already the next day there.
		{"Pacific/Auckland", "11:00 UTC", "2026-12-29T11:00:00Z", "2026-12-29T11:00:00Z"},
		{"Pacific/Auckland", "yesterday 11:00 UTC", "2026-12-28T11:00:00Z", "2026-12-28T11:00:00Z"},
	} {
		zone, err := time.LoadLocation(c.zone)
		if err != nil {
			t.Fatal(err)
		}
		early, late, err := ParseTime(c.text, time.Date(2026, 12, 29, 15, 0, 0, 0, time.UTC).In(zone))
		if err != nil || early.UTC().Format(time.RFC3339) != c.early || late.UTC().Format(time.RFC3339) != c.late {
			t.Errorf("%q in %s is %v to %v, %v; want %s to %s", c.text, c.zone, early, late, err, c.early, c.late)
		}
	}
}
