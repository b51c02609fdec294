package drain_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
)

// The table of results has a row for each simulated case, and guards against slowdowns that stay within the
// guarantees. A cell holds the three quartiles of the results of recordedSeeds. The cases run deterministically.
//
// To change the rows of a test, run it with -record-results. Commit the table on its own, and give the reason.
const resultsFile = "testdata/results.tsv"

var recordResults = flag.Bool("record-results", false, "write the results of the cases that run to "+resultsFile)

const (
	recordedSeeds = 9
	// The median of the first checkedSeeds is checked. It can lie beyond the quartiles although nothing has changed,
	// so the median of all recordedSeeds decides in that case.
	checkedSeeds = 3
	// tolerance is how much worse than the worse recorded quartile the median may be. Unlike the extremes, the
	// quartiles do not move apart as seeds are added.
	tolerance = 0.1
)

// simResult is the outcome of one simulated case. A field that does not apply is 0.
type simResult struct {
	seconds  float64 // the time that the case is about
	requests float64 // for each 100 records that arrived
	refusals float64 // those of the requests that failed
	share    float64 // of the endpoint's capacity, in percent

	// Of the requests of the endpoint's other users:
	othersWait   float64 // the median, in seconds
	othersErrors float64 // in percent
}

type resultColumn struct {
	name           string
	of             func(simResult) float64
	higherIsBetter bool
}

var resultColumns = []resultColumn{
	{name: "seconds", of: func(r simResult) float64 { return r.seconds }},
	{name: "requests per 100 records", of: func(r simResult) float64 { return r.requests }},
	{name: "refusals per 100 records", of: func(r simResult) float64 { return r.refusals }},
	{name: "share of capacity in %", of: func(r simResult) float64 { return r.share }, higherIsBetter: true},
	{name: "others' wait in s", of: func(r simResult) float64 { return r.othersWait }},
	{name: "others' errors in %", of: func(r simResult) float64 { return r.othersErrors }},
}

// resultOf counts the requests that arrived from the given time on.
func resultOf(from time.Time, senders ...*sim) simResult {
	var requests, refusals, arrived float64
	for _, s := range senders {
		for _, q := range s.requests() {
			if q.at.Before(from) {
				continue
			}
			requests++
			if q.accepted {
				arrived += float64(len(q.records))
			} else {
				refusals++
			}
		}
	}
	hundreds := max(arrived, 1) / 100
	return simResult{requests: requests / hundreds, refusals: refusals / hundreds}
}

// resultSince is resultOf, with the time until the last record arrived.
func (s *sim) resultSince(from time.Time) simResult {
	result := resultOf(from, s)
	result.seconds = s.lastArrival().Sub(from).Seconds()
	return result
}

func (s *sim) lastArrival() (last time.Time) {
	s.locked(func() {
		last = slices.MaxFunc(s.e.records, func(a, b *simRecord) int { return a.arrived.Compare(b.arrived) }).arrived
	})
	return last
}

// spread is one cell of the table.
type spread struct{ low, median, high float64 }

func spreadOf(results []simResult, c resultColumn) spread {
	var values []float64
	for _, r := range results {
		values = append(values, c.of(r))
	}
	slices.Sort(values)
	n := len(values)
	return spread{low: values[n/4], median: values[n/2], high: values[n-1-n/4]}
}

func (s spread) String() string {
	if s == (spread{}) {
		return "0"
	}
	return fmt.Sprintf("%s %s %s", threeDigits(s.low), threeDigits(s.median), threeDigits(s.high))
}

func threeDigits(v float64) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64)
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

func parseSpread(cell string) (s spread, err error) {
	if cell != "0" {
		_, err = fmt.Sscan(cell, &s.low, &s.median, &s.high)
	}
	return s, err
}

// isWorse reports whether got is worse than the recorded results allow.
func (s spread) isWorse(got float64, c resultColumn) bool {
	if c.higherIsBetter {
		return got < (1-tolerance)*s.low
	}
	return got > (1+tolerance)*s.high
}

// resultsMu guards resultsFile while it is recorded.
var resultsMu sync.Mutex

// readResults returns the cells of each row, by the name of its test.
func readResults(t *testing.T) map[string][]string {
	text, err := os.ReadFile(resultsFile)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string][]string{}
	for _, line := range slices.Collect(strings.Lines(string(text)))[1:] {
		cells := strings.Split(strings.TrimSpace(line), "\t")
		rows[cells[0]] = cells[1:]
	}
	return rows
}

func writeResults(t *testing.T, rows map[string][]string) {
	text := "case (cells: lower quartile, median, upper quartile)"
	for _, c := range resultColumns {
		text += "\t" + c.name
	}
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		text += "\n" + name + "\t" + strings.Join(rows[name], "\t")
	}
	if err := os.WriteFile(resultsFile, []byte(text+"\n"), 0o666); err != nil {
		t.Fatal(err)
	}
}

// checkResults runs a case in virtual time for several seeds, and compares it with the row that has t's name.
func checkResults(t *testing.T, run func(t *testing.T, seed uint64) simResult) {
	t.Helper()
	var results []simResult
	runUpTo := func(seeds int) (cells []string) {
		for len(results) < max(seeds, *histories) && !t.Failed() {
			seed := *firstSeed + uint64(len(results))
			t.Log("seed", seed)
			deterministically(t, func(t *testing.T) { results = append(results, run(t, seed)) })
		}
		for _, c := range resultColumns {
			cells = append(cells, spreadOf(results, c).String())
		}
		t.Log(strings.Join(cells, " | "))
		return cells
	}
	if *recordResults {
		recordRow(t, runUpTo(recordedSeeds))
		return
	}
	row := readResults(t)[t.Name()]
	runUpTo(checkedSeeds)
	if len(regressions(t, row, results)) > 0 {
		runUpTo(recordedSeeds)
	}
	for _, worse := range regressions(t, row, results) {
		t.Error(worse)
	}
}

func recordRow(t *testing.T, cells []string) {
	resultsMu.Lock()
	defer resultsMu.Unlock()
	rows := readResults(t)
	rows[t.Name()] = cells
	writeResults(t, rows)
}

// regressions describes each column in which the results are worse than the row allows.
func regressions(t *testing.T, row []string, results []simResult) (worse []string) {
	if len(row) != len(resultColumns) {
		t.Fatalf("%s has no row for this case: run it with -record-results", resultsFile)
	}
	for i, c := range resultColumns {
		recorded, err := parseSpread(row[i])
		if err != nil {
			t.Fatalf("%s: %q: %v", resultsFile, row[i], err)
		}
		if got := spreadOf(results, c); recorded.isWorse(got.median, c) {
			worse = append(worse, fmt.Sprintf("%s: got %v, but %s has %v", c.name, got, resultsFile, recorded))
		}
	}
	return worse
}

// sampleOf skips all but one in n cases under -short.
func sampleOf(t *testing.T, index, n int) {
	t.Helper()
	if index%n != 0 {
		testtier.Full(t)
	}
}

func TestATenthBeyondTheQuartileIsARegression(t *testing.T) {
	row := []string{"19 20 22", "100 100 100", "0", "88 90 91", "0", "0"}
	usual := simResult{seconds: 20, requests: 100, share: 90}
	for _, tc := range []struct {
		got   simResult
		worse string
	}{
		{simResult{seconds: 24.1, requests: 109, share: 79.3}, ""},
		{simResult{seconds: 1, requests: 1, share: 100}, ""},
		{simResult{seconds: 24.3, requests: 100, share: 90}, "seconds"},
		{simResult{seconds: 20, requests: 111, share: 90}, "requests"},
		{simResult{seconds: 20, requests: 100, refusals: 1, share: 90}, "refusals"},
		{simResult{seconds: 20, requests: 100, share: 79.1}, "share"},
	} {
		worse := regressions(t, row, []simResult{tc.got, usual, tc.got})
		column, _, _ := strings.Cut(strings.ReplaceAll(cmp.Or(worse...), ":", " "), " ")
		if column != tc.worse || len(worse) > 1 {
			t.Errorf("%+v: got %q, want only %q", tc.got, worse, tc.worse)
		}
	}
}

func TestMoreSeedsDoNotLoosenABound(t *testing.T) {
	var results []simResult
	for n := range 9 {
		results = append(results, simResult{seconds: float64(10 + n)})
	}
	more := append(slices.Repeat(results, 9), simResult{seconds: 1}, simResult{seconds: 1000})
	if got, want := spreadOf(more, resultColumns[0]), (spread{12, 14, 16}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
