package cli

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-agent/weir/wab/record"
)

// similarRecords returns payloads for the record at index and the next one, whose ids share their first eight digits.
// That takes about 65,000 tries.
func similarRecords(segment string, index uint64) (first, second string) {
	firstOf := map[[4]byte]string{}
	for n := 0; ; n++ {
		first = fmt.Sprint("first-", n)
		id := record.ComputeID(segment, index, []byte(first))
		firstOf[[4]byte(id[:])] = first
		second = fmt.Sprint("second-", n)
		id = record.ComputeID(segment, index+1, []byte(second))
		if match, found := firstOf[[4]byte(id[:])]; found {
			return match, second
		}
	}
}

func TestReplayRefusesAnAmbiguousShortID(t *testing.T) {
	pickyDaemon(t, "", "raw", "a\n")
	output(t, "drain", "pause")
	var tracked strings.Builder
	if Main([]string{"push", "--tracked"}, strings.NewReader("b\n"), &tracked, &tracked) != 0 {
		t.Fatal(&tracked)
	}
	place := strings.Fields(tracked.String())
	index, err := strconv.ParseUint(place[1], 10, 64)
	must(t, err)
	first, second := similarRecords(place[0], index+1)
	pushLines(t, first+"\n"+second+"\n")
	digits := strings.TrimPrefix(record.ComputeID(place[0], index+1, []byte(first)).String(), "sha256:")

	var out, errOut strings.Builder
	code := Main([]string{"replay", "--stdout", "--id", digits[:8]}, nil, &out, &errOut)
	if code == 0 || out.Len() > 0 || !strings.Contains(errOut.String(), "several ids begin with it") {
		t.Errorf("status %d, output %q, error %q", code, &out, &errOut)
	}
	replayed := output(t, "replay", "--stdout", "--id", digits[:20])
	if !strings.Contains(replayed, first) || strings.Contains(replayed, second) {
		t.Errorf("more digits replay %q, want only %s", replayed, first)
	}
}
