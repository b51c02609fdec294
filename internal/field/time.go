package field

import (
	"strconv"
	"strings"
	"time"
)

// layouts are tried in order. Each also takes a fraction after its seconds. None guesses the order of day and
// month, or the offset of a zone's abbreviation.
var layouts = []string{
	time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07",
	"2006-01-02T15:04:05 Z07:00", "2006-01-02T15:04:05 Z0700", "2006-01-02T15:04:05 Z0700 MST",
	"2006-01-02T15:04:05 UTC", "2006-01-02T15:04Z07:00", "2006-01-02T15:04", time.DateOnly,
	"2006/01/02 15:04:05", "20060102T150405Z0700", "02/Jan/2006:15:04:05 -0700",
	"Mon, 2 Jan 2006 15:04:05 GMT", "Mon, 2 Jan 2006 15:04:05 UTC", "Mon, 2 Jan 2006 15:04:05 -0700",
	time.ANSIC, time.RubyDate, "Mon Jan _2 15:04:05 UTC 2006",
}

// ParseTime reads the usual spellings of a time, and returns it in UTC. A time without a zone is in UTC.
func ParseTime(text string) (time.Time, bool) {
	const longest, afterDate = 100, len(time.DateOnly)
	if at, err := time.Parse(time.RFC3339, text); err == nil && len(text) <= longest { // by far the most usual
		return at.UTC(), true
	}
	text = strings.Trim(text, " []")
	if text == "" || len(text) > longest {
		return time.Time{}, false
	}
	if strings.Trim(text, "0123456789.eE+") == "" {
		return parseUnix(text)
	}
	text, _, _ = strings.Cut(strings.ToUpper(text), "[") // Java appends the zone's name
	if len(text) > afterDate && text[4] == '-' && text[afterDate] == ' ' {
		text = text[:afterDate] + "T" + text[afterDate+1:]
	}
	for _, layout := range layouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at.UTC(), true
		}
	}
	return time.Time{}, false
}

// parseUnix reads seconds, milliseconds, microseconds or nanoseconds. For times from 1973 to 5138, the number of
// digits tells them apart.
func parseUnix(text string) (time.Time, bool) {
	if strings.ContainsAny(text, "eE") {
		x, _ := strconv.ParseFloat(text, 64) // a failure gives too few digits
		text = strconv.FormatFloat(x, 'f', -1, 64)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	if len(whole) < 9 || len(whole) > 20 {
		return time.Time{}, false
	}
	ofSeconds := 9 + len(whole)%3
	seconds, err := strconv.ParseUint(whole[:ofSeconds], 10, 64)
	if err != nil {
		return time.Time{}, false
	}
	fraction = whole[ofSeconds:] + fraction + "000000000"
	nanoseconds, err := strconv.ParseUint(fraction[:9], 10, 64)
	return time.Unix(int64(seconds), int64(nanoseconds)).UTC(), err == nil
}

// isPlausible reports whether an event can have that time. Programs write the year 1 or 1970 for none, and
// servers count nanoseconds in 64 bits.
func isPlausible(at time.Time) bool { return at.Year() > 1970 && at.Year() < 2262 }
