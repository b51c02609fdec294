// Package units parses and formats human-readable sizes and durations.
package units

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// byName maps lower-case size units to bytes.
var byName = map[string]int64{
	"": 1, "b": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// ParseSize parses a size such as "64MiB", "1.5 GB" or "4096".
func ParseSize(text string) (int64, error) {
	t := strings.TrimSpace(text)
	i := strings.IndexFunc(t, func(r rune) bool { return (r < '0' || r > '9') && r != '.' && r != '-' })
	if i < 0 {
		i = len(t)
	}
	unit, ok := byName[strings.ToLower(strings.TrimSpace(t[i:]))]
	n, err := strconv.ParseFloat(t[:i], 64)
	if !ok || err != nil || math.Abs(n)*float64(unit) >= math.MaxInt64 {
		return 0, fmt.Errorf("%q is not a size: write a number of bytes, or one with KB, MB, GB, TB, KiB, MiB, GiB "+
			"or TiB", text)
	}
	return int64(n * float64(unit)), nil
}

// ParseDuration parses a duration such as "200ms", "1.5h", "1h 30m" or "7d". A day is 24 hours and
// a week is 7 days.
func ParseDuration(text string) (time.Duration, error) {
	t := strings.ReplaceAll(text, " ", "")
	var days float64
	for _, u := range []struct {
		name string
		days float64
	}{{"w", 7}, {"d", 1}} {
		head, rest, ok := strings.Cut(t, u.name)
		if !ok {
			continue
		}
		n, err := strconv.ParseFloat(head, 64)
		if err != nil || !(math.Abs(n) <= maxDays) { // also rejects NaN
			return 0, notDuration(text)
		}
		days += n * u.days
		t = rest
	}
	if t == "" && days != 0 {
		t = "0"
	}
	d, err := time.ParseDuration(t)
	if err != nil || math.Abs(days) > maxDays || d > 0 && days > maxDays-d.Hours()/24 {
		return 0, notDuration(text)
	}
	return d + time.Duration(days*24*float64(time.Hour)), nil
}

// maxDays is slightly less than the largest time.Duration.
const maxDays = 100_000

func notDuration(text string) error {
	return fmt.Errorf(`%q is not a duration: write it like "200ms", "30s", "5m" or "7d"`, text)
}

// FormatDuration formats d without trailing zero units: 1m, not 1m0s.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// FormatSize formats n bytes exactly, in the largest unit that divides n.
func FormatSize(n int64) string {
	for _, u := range []struct {
		bytes int64
		name  string
	}{{1 << 40, "TiB"}, {1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
		if n >= u.bytes && n%u.bytes == 0 {
			return fmt.Sprintf("%d%s", n/u.bytes, u.name)
		}
	}
	return fmt.Sprintf("%dB", n)
}

// RoundSize formats n bytes, rounded to three significant digits.
func RoundSize(n int64) string {
	v, unit := float64(n), "B"
	for _, u := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if v < 1024 {
			break
		}
		v, unit = v/1024, u
	}
	if unit == "B" {
		return fmt.Sprintf("%d B", n)
	}
	if v >= 1000 { // %.3g would write an exponent
		return fmt.Sprintf("%.0f %s", v, unit)
	}
	return fmt.Sprintf("%.3g %s", v, unit)
}

// RoundTime formats d in at most its two largest units, such as "3 h 10 min".
func RoundTime(d time.Duration) string {
	type unit struct {
		name string
		size time.Duration
	}
	units := []unit{{"d", 24 * time.Hour}, {"h", time.Hour}, {"min", time.Minute}, {"s", time.Second}}
	for i, u := range units[:3] {
		if d < u.size {
			continue
		}
		text := fmt.Sprintf("%d %s", d/u.size, u.name)
		if rest := d % u.size / units[i+1].size; rest > 0 && d/u.size < 10 {
			text += fmt.Sprintf(" %d %s", rest, units[i+1].name)
		}
		return text
	}
	return fmt.Sprintf("%d s", max(0, d/time.Second))
}

// Count formats n with a noun that has a regular plural, as in "1 record" and "2 records".
func Count[N int | int64 | uint64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprint(n, " ", noun)
}
