package replay

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/units"
)

const (
	maxTimeBytes = 100
	// Append times are Unix nanoseconds, which cover these years.
	minYear, maxYear = 1700, 2200
)

var (
	// unitWord matches the long names of units. Their first letter is the short name.
	unitWord = regexp.MustCompile(`(\d) ?(?:(s)ec(?:ond)?|(m)in(?:ute)?|(h)(?:ou)?r|(d)ay|(w)eek)s?`)
	// months matches a unit that people use for both minutes and months.
	months   = regexp.MustCompile(`\d ?M\b`)
	unixTime = regexp.MustCompile(`^@?(\d{10})(?:\.(\d{1,9})|(\d{3}))?$`)
)

// ParseTime parses a duration before now, a date, a time of day, both, or a Unix time. A time without a zone is in
// the zone of now.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if len(text) > maxTimeBytes {
		return time.Time{}, fmt.Errorf("the time has %d bytes, and the limit is %d", len(text), maxTimeBytes)
	}
	words := strings.Join(strings.Fields(text), " ")
	for _, parse := range []func(string, time.Time) (time.Time, bool){parseAge, parseUnix, parseCalendar} {
		t, ok := parse(words, now)
		if ok && t.Year() >= minYear && t.Year() <= maxYear {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf(`%q is not a time: write it like 30m, 2h, 1d, yesterday, 14:00, %s, "%[2]s 14:00" `+
		"or %[2]sT14:00:00Z", text, now.Format(time.DateOnly))
}

func parseAge(text string, now time.Time) (time.Time, bool) {
	if months.MatchString(text) || text == "0" { // 0 could also be the start of Unix time
		return time.Time{}, false
	}
	text = strings.ToLower(text)
	if text == "now" {
		return now, true
	}
	text = strings.TrimSuffix(text, " ago")
	text = strings.TrimPrefix(text, "now-")
	text = strings.TrimPrefix(text, "-")
	age, err := units.ParseDuration(unitWord.ReplaceAllString(text, "$1$2$3$4$5$6"))
	return now.Add(-age), err == nil && !strings.ContainsAny(text, "+-")
}

func parseUnix(text string, _ time.Time) (time.Time, bool) {
	m := unixTime.FindStringSubmatch(text)
	if m == nil {
		return time.Time{}, false
	}
	fraction := m[2] + m[3] + "000000000"
	nanoseconds, err := strconv.ParseInt(m[1]+fraction[:9], 10, 64)
	return time.Unix(0, nanoseconds), err == nil
}

func parseCalendar(text string, now time.Time) (time.Time, bool) {
	today := now.Format(time.DateOnly)
	text = strings.NewReplacer(
		"TODAY", today, "YESTERDAY", now.AddDate(0, 0, -1).Format(time.DateOnly),
		"UTC", "Z", "GMT", "Z", // other abbreviations are ambiguous
	).Replace(strings.ToUpper(text))
	if colon := strings.IndexByte(text, ':'); colon == 1 || colon == 2 {
		text = today + " " + text
	}
	for _, clock := range []string{"", " 15:04", " 15:04:05", "T15:04", "T15:04:05"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07"} {
			if clock == "" && zone != "" {
				continue // 2026-12-29-14:00 is more likely a time than a zone
			}
			t, err := time.ParseInLocation(time.DateOnly+clock+zone, text, now.Location())
			if err == nil {
				return t, true
			}
		}
	}
	return time.Time{}, false
}
