package outboxsource

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

// fetched returns a row of fetchSQL for the table of the manual.
func fetched(changes map[int]string) (values [][]byte) {
	texts := []string{"12", "734", "2026-03-04 05:06:07.8+00", null, "2", "{}", "12", "cart", "paid", null}
	for i, text := range texts {
		if changed, isChanged := changes[i]; isChanged {
			text = changed
		}
		if text == null {
			values = append(values, nil)
		} else {
			values = append(values, []byte(text))
		}
	}
	return values
}

func decode(t *testing.T, tb *table, values [][]byte) (uplink.Record, *storedhttp.Request) {
	t.Helper()
	payload, _, err := newEncoder("host", "outbox").encode(tb, values)
	if err != nil || len(payload) > record.MaxBytes {
		t.Fatalf("%d bytes, %v", len(payload), err)
	}
	envelope, err := new(uplink.Envelopes).Parse(payload)
	if err != nil {
		t.Fatal(err)
	}
	request, err := storedhttp.Decode(envelope.Payload)
	if err != nil {
		t.Fatal(err)
	}
	return envelope, request
}

// The id was computed from the definition in docs/reference/outbox.md, without this package.
func TestTheIDOfARowNeverChanges(t *testing.T) {
	envelope, _ := decode(t, usualTable(t), fetched(nil))
	if got := envelope.ID.String(); got != "sha256:9c25ab1a7f51b6763e289c6f03894a42fd88454f92be700700a05307d5532338" {
		t.Errorf("the id is %s", got)
	}
	if want := time.Date(2026, 3, 4, 5, 6, 7, 8e8, time.UTC); envelope.Appended != want.UnixNano() {
		t.Errorf("the time is %v", time.Unix(0, envelope.Appended))
	}
}

func TestWhatTellsTwoRowsApart(t *testing.T) {
	withTextKey := usualTable(t)
	withTextKey.key = &column{Name: "id", Base: "text"}
	undated := map[int]string{createdValue: null}
	for name, c := range map[string]struct {
		table      *table
		both       map[int]string
		value      int
		isSameThen bool
	}{
		"the key":                             {usualTable(t), nil, keyValue, false},
		"the body":                            {usualTable(t), nil, bodyValue, false},
		"the time":                            {usualTable(t), nil, createdValue, false},
		"an update":                           {usualTable(t), nil, xminValue, true},
		"a field":                             {usualTable(t), nil, firstField + 1, true},
		"xmin, without a time":                {usualTable(t), undated, xminValue, false},
		"xmin of a text key, without a time":  {withTextKey, undated, xminValue, true},
		"order of a text key, without a time": {withTextKey, undated, orderValue, false},
	} {
		changes := map[int]string{c.value: "99"}
		maps.Copy(changes, c.both)
		a, _ := decode(t, c.table, fetched(c.both))
		b, _ := decode(t, c.table, fetched(changes))
		if (a.ID == b.ID) != c.isSameThen {
			t.Errorf("%s: the ids are the same: %t", name, a.ID == b.ID)
		}
	}
}

func TestValuesThatNoHeaderCanHoldAreLeftOut(t *testing.T) {
	long := strings.Repeat("x", maxValueBytes)
	for name, c := range map[string]struct {
		changes map[int]string
		want    string
	}{
		"NULL":          {nil, "Aggregate Content-Type Id Type"},
		"a line break":  {map[int]string{firstField + 1: "a\nb"}, "Content-Type Id Type"},
		"invalid UTF-8": {map[int]string{firstField + 2: "\xe9"}, "Aggregate Content-Type Id"},
		"too long in their sum": {
			map[int]string{firstField: long[1:], firstField + 1: long[1:], firstField + 2: long, firstField + 3: long[1:]},
			"Aggregate Content-Type Created_at Id",
		},
	} {
		_, request := decode(t, usualTable(t), fetched(c.changes))
		if got := strings.Join(slices.Sorted(maps.Keys(request.Header)), " "); got != c.want {
			t.Errorf("%s: the headers are %s, want %s", name, got, c.want)
		}
	}
}

func TestTheLargestBodyFitsARecordAndALargerOneIsUnsendable(t *testing.T) {
	values := fetched(nil)
	for _, size := range []int{maxBodyBytes, maxBodyBytes + 1} {
		values[bodyValue] = bytes.Repeat([]byte("x"), size)
		_, request := decode(t, usualTable(t), values)
		reason := request.Header.Get(storedhttp.Unsendable)
		if fits := size == maxBodyBytes; fits != (len(request.Body) == size) || fits != (reason == "") {
			t.Errorf("%d bytes: the body has %d, and the reason is %q", size, len(request.Body), reason)
		}
	}
}

func TestATimeThatNoRecordCanHaveIsUnknown(t *testing.T) {
	for _, text := range []string{"infinity", "0044-03-15 00:00:00+00 BC", "9999-01-01 00:00:00", "0001-01-01 00:00:00"} {
		if got := parseTime([]byte(text)); !got.IsZero() {
			t.Errorf("%s: %v", text, got)
		}
	}
}
