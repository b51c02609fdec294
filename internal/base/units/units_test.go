package units

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0": 0, "200ms": 200 * time.Millisecond, "1h 30m": 90 * time.Minute, "7d": 168 * time.Hour,
		"1w2d": 216 * time.Hour, "1.5d12h": 48 * time.Hour, "-2s": -2 * time.Second,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, bad := range []string{"", "5", "d", "soon", "1x", "NaNd", "9999999d", "1e300d", "99999d2562047h"} {
		if got, err := ParseDuration(bad); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", bad, got)
		}
	}
}

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "4096": 4096, "64MiB": 64 << 20, "1.5 GB": 1_500_000_000, "10gib": 10 << 30, " 7 B ": 7, "-1": -1,
	} {
		if got, err := ParseSize(text); err != nil || got != want {
			t.Errorf("ParseSize(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, bad := range []string{"", "MiB", "1 XB", "1..5", "99999999TiB", "1e9"} {
		if got, err := ParseSize(bad); err == nil {
			t.Errorf("ParseSize(%q) = %d, want an error", bad, got)
		}
	}
}

func TestSizeFormatting(t *testing.T) {
	for n, want := range map[int64][2]string{
		0: {"0B", "0 B"}, 1000: {"1000B", "1000 B"}, 1536: {"1536B", "1.5 KiB"}, 1<<20 - 1: {"1048575B", "1024 KiB"},
		64 << 20: {"64MiB", "64 MiB"}, 1000 << 20: {"1000MiB", "1000 MiB"}, 10 << 30: {"10GiB", "10 GiB"},
	} {
		if got := [2]string{FormatSize(n), RoundSize(n)}; got != want {
			t.Errorf("%d is written %q, want %q", n, got, want)
		}
	}
}

func TestDurationFormatting(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "0s", time.Minute: "1m", time.Hour: "1h", 90 * time.Second: "1m30s", 10 * time.Hour: "10h",
	} {
		if got := FormatDuration(d); got != want {
			t.Errorf("%d is written %q, want %q", d, got, want)
		}
	}
}
