package sqltest

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

var (
	seed  = flag.Uint64("values.seed", 1, "the seed of the values that are compared with a plain INSERT")
	draws = flag.Int("values.count", 60, "how many values are compared for each type")
)

// Value is a field's JSON, and the text of the plain INSERT that must give the same row. They differ only as
// docs/sinks/sql.md, "Differences from a plain INSERT", says.
type Value struct{ json, text string }

// Generator draws a value, which may be invalid.
type Generator func(*rand.Rand) Value

// WantAgreement compares weir with a plain INSERT, for the values of each type.
func (d Database) WantAgreement(t *testing.T, generators map[string]Generator) {
	for kind, generate := range generators {
		t.Run(kind, func(t *testing.T) {
			s := d.Create(t, kind, "{.v}", "")
			r := rand.New(rand.NewPCG(*seed, uint64(len(kind))))
			stored := 0
			for range *draws {
				v := generate(r)
				if d.want(t, s, `{"v":`+v.json+`}`, v.text) && v.text != "NULL" {
					stored++
				}
			}
			if stored == 0 {
				t.Error("no value was valid")
			}
		})
	}
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func str(text string) Value { return strAs(text, text) }

func strAs(sent, text string) Value {
	quoted, _ := json.Marshal(sent) // a string always encodes
	return Value{string(quoted), text}
}

func blank(r *rand.Rand) Value { return Value{pick(r, `""`, `"-"`, "null"), "NULL"} }

func integer(r *rand.Rand) string {
	return pick(r, "", "-") + fmt.Sprint(max(1, r.Uint64()>>r.IntN(64)))
}

// Integers is for integer columns.
func Integers(r *rand.Rand) Value {
	n := integer(r)
	return pick(r, Value{n, n}, str(n), str(" "+n), str("00"+n), str("+"+n), str(n+"x"), str(n+",000"), blank(r),
		Value{n + ".0", n}, Value{n + ".000", n}, Value{n + "e2", n + "00"}, Value{"true", "1"},
		Value{n + ".5", rejected}, Value{n + ".00000000000000000001", rejected})
}

// Numbers is for decimal and floating-point columns.
func Numbers(r *rand.Rand) Value {
	n := fmt.Sprint(integer(r), ".", r.Uint64()>>r.IntN(64), pick(r, "", "", "e-7", "E+3", "e400"))
	return pick(r, Value{n, n}, Value{n, n}, str(n), str(" "+n), str(n+", "+n), blank(r),
		str(pick(r, "NaN", "-Infinity", ".5", "5.", "-0")))
}

// Texts is for text columns.
func Texts(r *rand.Rand) Value {
	var text strings.Builder
	for range r.IntN(6) {
		text.WriteString(pick(r, "a", "-", " ", "'", `"`, `\`, "\n", "ä", "😀", "007", "{", ",", "?", "$1", "null"))
	}
	other := pick(r, "1.50", "1e3", "true", `{"a": [1]}`)
	return pick(r, str(text.String()), str(text.String()), str(text.String()), Value{other, other})
}

// Documents is for JSON columns.
func Documents(r *rand.Rand) Value {
	leaf := Texts(r).json
	text := pick(r, leaf, integer(r), "["+leaf+"]", `{"a":1,"a":`+leaf+`}`)
	return Value{text, text}
}

// OneOf is for another type, in which the empty string is no value.
func OneOf(texts ...string) Generator {
	return func(r *rand.Rand) Value {
		text := pick(r, texts...)
		return pick(r, str(text), str(text), str(strings.ToUpper(text)), str(text+"x"), blank(r))
	}
}

// Arrays is for PostgreSQL's arrays of numbers.
func Arrays(r *rand.Rand) Value {
	list := pick(r, "", integer(r), integer(r)+",null,"+integer(r))
	return pick(r, str("{"+list+"}"), Value{"[" + list + "]", "{" + list + "}"}, blank(r))
}

// Times is for timestamp columns.
func Times(r *rand.Rand) Value {
	return drawTime(r, func(at time.Time) string { return at.UTC().Format("2006-01-02 15:04:05.999999") })
}

// Dates is for date columns.
func Dates(r *rand.Rand) Value {
	return drawTime(r, func(at time.Time) string { return at.Format(time.DateOnly) })
}

// WithOffsets is for the columns in which the server itself reads an offset.
func WithOffsets(others Generator) Generator {
	return func(r *rand.Rand) Value {
		layout := pick(r, time.RFC3339, "2006-01-02 15:04:05.999999-0700", time.RFC1123Z, "2006-01-02Z07:00",
			"Jan 2, 2006 15:04 -07:00", "2006-01-02 15:04:05 Europe/Berlin", "2006/01/02 15:04:05 -0700")
		return pick(r, str(instant(r).Format(layout)), others(r))
	}
}

func instant(r *rand.Rand) time.Time {
	zone := time.FixedZone("", (r.IntN(49)-24)*1800)
	return time.Unix(1e9+r.Int64N(1e9), r.Int64N(1e9)).In(zone)
}

func drawTime(r *rand.Rand, stored func(time.Time) string) Value {
	at := instant(r)
	whole := at.Truncate(time.Second)
	layout := pick(r, time.DateTime, time.DateOnly, "2006-01-02T15:04:05.999999", "2006-01-02 15:04", "20060102",
		"20060102T150405", "2006/01/02", "2006.01.02", "2006-1-2 15:4:5", "January 2, 2006", "2 Jan 2006 3:04 PM",
		"02-Jan-2006", "2006-002")
	if r.IntN(2) == 0 {
		return str(at.AddDate(pick(r, 0, 0, -100, 900), 0, 0).Format(layout))
	}
	return pick(r, blank(r),
		str(pick(r, "infinity", "2026-02-30", "2016-12-31 23:59:60", "2026-09-21 24:00:00", "9999-12-31", "soon")),
		strAs(at.Format(time.RFC3339Nano), stored(at)),
		strAs(at.Format("02/Jan/2006:15:04:05 -0700"), stored(whole)),
		strAs(at.UTC().Format("20060102150405"), stored(whole.UTC())),
		Value{fmt.Sprint(pick(r, whole.Unix(), whole.UnixMilli(), whole.UnixNano())), stored(whole.UTC())},
		strAs(pick(r, "now", "today", "01/02/2026", "26-09-21", "2026-09-21 14:13:20 CST", "63072000000"), rejected))
}
