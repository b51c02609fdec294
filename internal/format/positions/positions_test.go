package positions

import (
	"slices"
	"testing"
)

func TestPositionsKeepTheirOrder(t *testing.T) {
	all := []Position{{"s/a", 1}, {"s/a", 2}, {"s/a", 3}, {"s/a", 7}, {"s/a", 5}, {"b =,\n", 6}, {"s/a", 8}}
	var list List
	for _, p := range all {
		list.Add(p.Segment, p.Index)
	}
	const want = "s/a=1-3,7,5 b%20=,%0A=6 s/a=8"
	if got := list.String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, err := Parse(want, len(all)); err != nil || !slices.Equal(got, all) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestParseRefusesWhatDoesNotNameTwoRecords(t *testing.T) {
	for _, value := range []string{
		"", "1-2", "s=", "s=1", "s=1-3", "s=2-1", "s=1,x", "s=1-", "%=1-2", "s=0-18446744073709551615",
	} {
		if got, err := Parse(value, 2); err == nil {
			t.Errorf("%q: got %v", value, got)
		}
	}
}
