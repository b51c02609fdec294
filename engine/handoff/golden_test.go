package handoff

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab/record"
)

// Each directory of testdata has a backlog as a bucket would list it, with one plain and one encrypted object of the
// same records, and the text of those records. Never change it. A new version of the format gets a new directory, which
// the flag writes.
var writesGolden = flag.String("write-golden", "", "a new directory for the golden objects of the present version")

const goldenBacklog backlogName = "orders-httpx0123456789ab.20270104T120000-goldenobject"

var goldenMarks = letterMarks{
	1: {Fate: tracking.Rejected, Status: 400, Reason: "400: ungültig"},
	2: {Fate: tracking.Rejected, Status: 400, Reason: "400: ungültig"},
	5: {Fate: tracking.Parked, Reason: "timeout"},
}

func describeMarks(marks letterMarks) (text string) {
	for _, i := range slices.Sorted(maps.Keys(marks)) {
		m := marks[i]
		text += fmt.Sprintf("record %d: dead=%t status=%d %q\n", i, m.Fate == tracking.Rejected, m.Status, m.Reason)
	}
	return text
}

// goldenRoutes has one route of each form. The last one is also that of adopted records.
var goldenRoutes = []opening.Route{
	{Source: "socket", Form: opening.Payload},
	{Source: "web", Form: opening.Request},
	{Source: "objects", Form: opening.FileLine},
	{Source: "lines", Form: opening.LineText},
	{Source: "edges", Form: opening.Forwarded},
}

// goldenRecords returns a record of each kind, as a log stores it.
func goldenRecords() (stored []record.Record) {
	const address = "shard_00/seg_00000007-00000000000000ab.wab.sealed"
	line := []byte(`{"time":"2027-01-04T11:59:00Z","path":"/var/log/a.log","line":"a line"}`)
	request, _ := storedhttp.Encode(&storedhttp.Request{
		Method: "POST", Target: "/v1/events?a=b", Header: http.Header{"Content-Type": {"text/plain"}}, Body: []byte("body"),
	})
	ofEdge := record.Origin{Host: "edge-1", Source: "socket", Peer: "edge", Via: "12345678"}
	positioned := &uplink.Head{Origin: ofEdge, Segment: "shard_01/seg_00000002-00000000000000cd.wab.sealed"}
	forwarded := enveloped([]uplink.Record{
		{Head: positioned, Index: 9, Appended: 1_700_000_000e9, Payload: []byte("from an edge")},
		{Head: &uplink.Head{Origin: ofEdge}, Payload: []byte("a message without an id or a time")},
	})
	for i, payload := range [][]byte{[]byte("\x00\xffbinary"), request, line, line, forwarded[0], forwarded[1]} {
		index := uint64(i + 1)
		stored = append(stored, record.Record{
			Coordinate: record.Coordinate{Segment: address, Index: index, ID: record.ComputeID(address, index, payload)},
			Source:     record.Source(min(i, len(goldenRoutes)-1)), Payload: payload,
			Appended: time.Date(2027, 1, 4, 12, 0, i, 0, time.UTC),
		})
	}
	return stored
}

// describeOpened returns what a sink gets of each record.
func describeOpened(t *testing.T, table *opening.Table, stored []record.Record) (text string) {
	for _, r := range stored {
		if err := table.Opener().Restore(&r); err != nil {
			t.Fatal(err)
		}
		o := r.Origin
		if len(r.Payload) > 1<<10 {
			r.Payload = fmt.Appendf(nil, "%d bytes with the checksum %x", len(r.Payload), checksumOf(r.Payload))
		}
		text += fmt.Sprintf("%s %s host=%s source=%s peer=%s kind=%d hops=%d %q\n", r.ID,
			r.Appended.UTC().Format(time.RFC3339), o.Host, o.Source, o.Peer, o.Kind, len(o.Via)/uplink.HopBytes, r.Payload)
	}
	return text
}

// describeAdopted returns what the sink of another weir gets from an object.
func describeAdopted(t *testing.T, object []byte, count int) string {
	records, marks, err := (&codec{keys: func() [][]byte { return testKeys }}).decode(object, count)
	if err != nil {
		t.Fatal(err)
	}
	adopter := opening.NewTable(2, goldenRoutes).OnHost("adopter")
	var stored []record.Record
	for _, payload := range enveloped(records) {
		payload, _, err := adopter.Fit(payload)
		if err != nil || len(payload) > record.MaxBytes {
			t.Fatalf("the copy has %d bytes: %v", len(payload), err)
		}
		stored = append(stored, record.Record{Source: record.Source(len(goldenRoutes) - 1), Payload: payload})
	}
	return describeOpened(t, adopter, stored) + describeMarks(marks)
}

func TestEachKindOfRecordArrivesAsItsOwnerWouldSendIt(t *testing.T) {
	owner := opening.NewTable(1, goldenRoutes).OnHost("owner")
	want := describeOpened(t, owner, goldenRecords()) + describeMarks(goldenMarks)
	records, err := portable(owner, goldenRecords())
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"want.txt": []byte(want)}
	for token, keys := range map[string][][]byte{"plainplainpl": nil, "sealedsealed": testKeys} {
		object := (&codec{keys: func() [][]byte { return keys }}).encode(records, goldenMarks)
		if got := describeAdopted(t, object, len(records)); got != want {
			t.Errorf("the adopter sends\n%s\nand the owner\n%s", got, want)
		}
		name := objectName{segment: 7, first: 1, last: 6, run: 0xab, records: len(records), token: token}
		files[goldenBacklog.path(name)] = object
	}
	if *writesGolden == "" {
		return
	}
	if err := os.MkdirAll(filepath.Join(*writesGolden, string(goldenBacklog)), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(*writesGolden, name), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestTheLargestRecordOfEachKindArrivesAsItsOwnerWouldSendIt(t *testing.T) {
	testtier.Extended(t)
	owner := opening.NewTable(1, goldenRoutes).OnHost(strings.Repeat("h", uplink.MaxNameBytes))
	for _, r := range goldenRecords() {
		padding := strings.Repeat("x", record.MaxBytes-len(r.Payload))
		start, end, _ := strings.Cut(string(r.Payload), "a line")
		if end == "" {
			r.Payload = []byte(start + padding)
		} else {
			r.Payload = []byte(start + "a line" + padding + end)
		}
		r.ID = record.ComputeID(r.Segment, r.Index, r.Payload)
		records, err := portable(owner, []record.Record{r})
		if err != nil || fitting(records) != 1 {
			t.Fatalf("a record of %s cannot be copied: %v", goldenRoutes[r.Source].Source, err)
		}
		object := (&codec{keys: func() [][]byte { return testKeys }}).encode(records, nil)
		want := describeOpened(t, owner, []record.Record{r})
		if got := describeAdopted(t, object, 1); got != want {
			t.Errorf("the adopter sends\n%s\nand the owner\n%s", got, want)
		}
	}
}

func TestGoldenObjectsOpenWhole(t *testing.T) {
	dir := filepath.Join("testdata", fmt.Sprint("v", version))
	if _, err := os.Stat(dir); err != nil {
		t.Fatalf("the present version has no golden objects: %v", err)
	}
	objects, _ := filepath.Glob(filepath.Join("testdata", "v*", "*", "*"))
	if len(objects) < 2 {
		t.Fatalf("the golden objects are %q", objects)
	}
	for _, path := range objects {
		folder := filepath.Dir(path)
		sink, _ := backlogName(filepath.Base(folder)).sink()
		name, isValid := parseObjectName(filepath.Base(path))
		if !sink.hasNameAndTypeOf(SinkID{Name: "orders", Type: "http"}) || !isValid {
			t.Fatalf("%s is read as %+v of %+v", path, name, sink)
		}
		object, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		want, err := os.ReadFile(filepath.Join(folder, "..", "want.txt"))
		if err != nil {
			t.Fatal(err)
		}
		if got := describeAdopted(t, object, name.records); got != string(want) {
			t.Errorf("%s has\n%s\nwant\n%s", path, got, want)
		}
	}
}
