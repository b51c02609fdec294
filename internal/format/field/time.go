package field

import (
	"errors"
	"strconv"
	"strings"
	"time"
)

// The errors of ReadTime continue a sentence that begins with "the value".
var (
	// ErrTimeFormat means that the text is in none of the known formats.
	ErrTimeFormat = errors.New("is not a time")

	errEpochUnit      = errors.New("is ambiguous: an epoch time must be from 1973 to 2286 for its length to show its unit")
	errEpochOrCompact = errors.New("is ambiguous: it can be epoch milliseconds or YYYYMMDDhhmm")
)

const compactLayout = "20060102150405"

// Each layout also takes a fraction after its seconds. None guesses the order of day and month, or the offset of a
// zone's abbreviation.
var layouts = []struct {
	text    string
	hasZone bool
}{
	{time.RFC3339, true},
	{"2006-01-02T15:04:05", false},
	{"2006-01-02T15:04:05Z0700", true},
	{"2006-01-02T15:04:05Z07", true},
	{"2006-01-02T15:04:05 Z07:00", true},
	{"2006-01-02T15:04:05 Z0700", true},
	{"2006-01-02T15:04:05 Z0700 MST", true},
	{"2006-01-02T15:04:05 UTC", true},
	{"2006-01-02T15:04Z07:00", true},
	{"2006-01-02T15:04", false},
	{time.DateOnly, false},
	{"2006/01/02 15:04:05", false},
	{"20060102T150405Z0700", true},
	{"02/Jan/2006:15:04:05 -0700", true},
	{"Mon, 2 Jan 2006 15:04:05 GMT", true},
	{"Mon, 2 Jan 2006 15:04:05 UTC", true},
	{"Mon, 2 Jan 2006 15:04:05 -0700", true},
	{time.ANSIC, false},
	{time.RubyDate, true},
	{"Mon Jan _2 15:04:05 UTC 2006", true},
	{"20060102T150405", false},
	{"20060102T150405Z07:00", true},
	{"20060102T150405Z07", true},
	{"20060102 150405", false},
	{"20060102-150405", false},
	{"20060102_150405", false},
	{compactLayout + "Z0700", true},
	{compactLayout + "Z07:00", true},
	{compactLayout + " Z0700", true},
}

// WrittenTime is a time as a record states it.
type WrittenTime struct {
	// Clock has the date and the time of day that were written. For an epoch time, they are in UTC.
	Clock   time.Time
	hasZone bool
}

// ParseTime reads the usual spellings of a time, and returns it in UTC. A time without a zone is in UTC.
func ParseTime(text string) (time.Time, bool) {
	written, err := ReadTime(text)
	return written.Clock.UTC(), err == nil
}

// ReadTime reads the formats that docs/reference/fields.md, "Timestamps", lists.
func ReadTime(text string) (WrittenTime, error) {
	const longest, afterDate = 100, len(time.DateOnly)
	text = strings.Trim(text, " []")
	if text == "" || len(text) > longest {
		return WrittenTime{}, ErrTimeFormat
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil { // by far the most usual
		return WrittenTime{at, true}, nil
	}
	text = strings.ToUpper(text)
	if isNumber(text) {
		return readNumber(text)
	}
	text, _, _ = strings.Cut(text, "[") // Java appends the zone's name
	if len(text) > afterDate && text[4] == '-' && text[afterDate] == ' ' {
		text = text[:afterDate] + "T" + text[afterDate+1:]
	}
	for _, layout := range layouts {
		if at, err := time.Parse(layout.text, text); err == nil {
			return WrittenTime{at, layout.hasZone}, nil
		}
	}
	return WrittenTime{}, ErrTimeFormat
}

func isNumber(text string) bool {
	return strings.Trim(strings.Replace(text, "E+", "E", 1), "0123456789.E") == "" && strings.Count(text, ".") <= 1
}

// readNumber tells an epoch time from a compact timestamp by the number of digits:
//
//	9, 10   seconds          8   YYYYMMDD
//	12, 13  milliseconds     14  YYYYMMDDhhmmss
//	15, 16  microseconds     17  the same with milliseconds
//	18, 19  nanoseconds      20  the same with microseconds
func readNumber(text string) (WrittenTime, error) {
	if strings.Contains(text, "E") {
		x, _ := strconv.ParseFloat(text, 64) // a failure gives too few digits
		text = strconv.FormatFloat(x, 'f', -1, 64)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	switch len(whole) {
	case 8:
		return readCompact("20060102", text)
	case 14, 17, 20:
		return readCompact(compactLayout, whole[:14]+"."+whole[14:]+fraction+"0")
	case 12:
		if at, err := time.Parse("200601021504", text); err == nil && isPlausible(at) {
			return WrittenTime{}, errEpochOrCompact
		}
		return readEpoch(whole, fraction)
	case 9, 10, 13, 15, 16, 18, 19:
		return readEpoch(whole, fraction)
	}
	return WrittenTime{}, errEpochUnit
}

func readCompact(layout, text string) (WrittenTime, error) {
	at, err := time.Parse(layout, text)
	if err != nil {
		return WrittenTime{}, errEpochUnit
	}
	return WrittenTime{Clock: at}, nil
}

func readEpoch(whole, fraction string) (WrittenTime, error) {
	ofSeconds := 9 + len(whole)%3
	seconds, err := strconv.ParseUint(whole[:ofSeconds], 10, 64)
	if err != nil {
		return WrittenTime{}, ErrTimeFormat
	}
	fraction = whole[ofSeconds:] + fraction + "000000000"
	nanoseconds, err := strconv.ParseUint(fraction[:9], 10, 64)
	if err != nil {
		return WrittenTime{}, ErrTimeFormat
	}
	return WrittenTime{time.Unix(int64(seconds), int64(nanoseconds)).UTC(), true}, nil
}

// isPlausible reports whether an event can have that time. Programs write the year 1 or 1970 for none, and
// servers count nanoseconds in 64 bits.
func isPlausible(at time.Time) bool { return at.Year() > 1970 && at.Year() < 2262 }
