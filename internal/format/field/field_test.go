package field

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

func TestNames(t *testing.T) {
	for _, tc := range []struct {
		template, payload, want string
		fallbacks               uint64
	}{
		{"a.{.b.c}.{shard}-{host}", `{"b":{"c":"x"}}`, "a.x.3-edge", 0},
		{"{.r.service.name}", `{"r":{"service":1,"service.name":"x"}}`, "x", 0},
		{"{.a.1}/{.@b*}", "\ufeff" + `{"a":[1,12345678901234567890],"@bb":1,"@b*":false}` + "\r\n", "12345678901234567890/false", 0},
		{"{.a}", `{"\u0061":"{host}\ud83d\u00e4"}`, "{host}\ufffdä", 0},
		{"{.a} {.b} {.c} {.d|none}", `{"a":null,"b":{},"c":""}`, "unknown unknown unknown none", 4},
		{"{.a}", `{"a":"` + strings.Repeat("x", maxNameBytes+1) + `"}`, Unknown, 1},
		{"{.a}", `{"a":"x", cut`, Unknown, 1},
		{"{.a}", strings.Repeat("[", record.MaxBytes), Unknown, 1},
		{"{.a} {.b.c} {.b.d} {.e1.f}", `{"a":1,"b":{"d":1},"e1":{"f":1},"a":2,"b":{"c":1,"c":2},"e1":{"f":2}}`, "2 2 unknown 2", 1},
		{"{.a}", "{" + strings.Repeat(`"a":1,`, 20) + `"a":2}`, "2", 0},
		{"{.a}", "{" + strings.Repeat(`"a":1,`, maxMembers) + `"a":2}`, "2", 0},
		{"{pod}", `{"pod":"claimed"}`, Unknown, 1},
		{"{date}", `{"at":1790000000}`, "2026-09-21", 0},
		{"{date}", `{"at":"0001-01-01T00:00:00Z"}`, "2001-09-09", 1},
	} {
		reader := NewReader("at", "")
		template, err := Parse(tc.template)
		r := record.Record{Payload: []byte(tc.payload), Origin: &record.Origin{Host: "edge"}, Appended: time.Unix(1e9, 0)}
		got := reader.Open(&r, 3).Name(template, nil)
		if got != tc.want || reader.Fallbacks() != tc.fallbacks {
			t.Errorf("%s of %.50s: %q with %d fallbacks, %v", tc.template, tc.payload, got, reader.Fallbacks(), err)
		}
	}
	for _, wrong := range []string{"{", "}", "{}", "{user}", "{{.JSON.pod}}"} {
		if _, err := Parse(wrong); err == nil {
			t.Errorf("%s is taken", wrong)
		}
	}
}

func TestPathsLookIntoALine(t *testing.T) {
	line := []byte(`{"file":"/a","line":"{\"level\":\"warn\",\"file\":\"main.go\"}","time":"2026-01-02T03:04:05Z","pod":"p"}`)
	r := record.Record{Payload: line, Details: line, Origin: &record.Origin{Kind: record.KindFileLine}}
	template, _ := Parse("{.level} {.file} {file} {.pod} {time}")
	if got := new(Reader).Open(&r, 0).Name(template, nil); got != "warn main.go /a p 2026-01-02T03:04:05Z" {
		t.Error(got)
	}
}

func TestSpellingsOfATime(t *testing.T) {
	for want, spellings := range map[string][]string{
		"2026-09-21T14:13:20Z": {
			"1790000000", "1.79e9", "2026-09-21t14:13:20z", "2026-09-21 16:13:20+02", "2026/09/21 14:13:20",
			"[21/Sep/2026:16:13:20 +0200]", "Mon, 21 Sep 2026 14:13:20 GMT", "2026-09-21 16:13:20 +0200 CEST",
			"2026-09-21T16:13:20+02:00[Europe/Berlin]", "20260921T141320Z", "20260921141320", "20260921T141320",
			"20260921161320+0200", "1.79E+9",
		},
		"2026-09-21T14:13:20.123Z": {
			"1790000000.123", "1790000000123", "1790000000123000", "1790000000123000000", "2026-09-21 14:13:20,123",
			"2026-09-21T16:13:20.123+0200", "20260921141320123", "20260921141320.123",
		},
		"": {"", "0", "20260931", "63072000000", "202609211413", "20261321141320", "-1790000000", "1e999", "now", "01/02/2026", "2026-02-30", "Mon, 21 Sep 2026 14:13:20 CST"},
	} {
		for _, text := range spellings {
			if at, ok := ParseTime(text); ok != (want != "") || ok && at.Format(time.RFC3339Nano) != want {
				t.Errorf("%q is %v, %v; want %q", text, at, ok, want)
			}
		}
	}
}

func TestALimitForgetsIdleNames(t *testing.T) {
	l, now := new(Reader).NewLimit(1), time.Now()
	got := []bool{l.Admit("a", now), l.Admit("b", now), l.Admit("a", now), l.Admit("b", now.Add(2*idleAfter))}
	if !slices.Equal(got, []bool{true, false, true, true}) || l.reader.Fallbacks() != 1 {
		t.Errorf("%v, %d fallbacks", got, l.reader.Fallbacks())
	}
}

func TestTimeAndPlacesKeepToTheirLimit(t *testing.T) {
	details := []byte(`{"file":"/a/\"long\"/path","offset":7,"time":"T","pod":"p","line":"text"}`)
	for _, want := range []string{`{"file":"/a/\"long\"/path","time":"T","pod":"p"}`, `{"time":"T","pod":"p"}`, `{}`} {
		if got := TimeAndPlaces(details, len(want)); string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
