package replay

import (
	"strings"
	"testing"
	"time"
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
			got, err := ParseTime(text, now)
			if err != nil || got.UTC().Format(time.RFC3339Nano) != want {
				t.Errorf("%q is %v, %v; want %s", text, got, err, want)
			}
		}
	}
	for _, text := range []string{
		"", "0", "2", "2026", "20261229", "1M", "1 month", "+2h", "--2h", "25:00", "2026-02-30", "12/11/2026",
		"2026-12-29 14:00 CST", "2026-12-29-14:00", "0001-01-01", "9999-01-01", "9999999999", strings.Repeat("1h", 99),
	} {
		if got, err := ParseTime(text, now); err == nil {
			t.Errorf("%q is %v, want an error", text, got)
		}
	}
}
