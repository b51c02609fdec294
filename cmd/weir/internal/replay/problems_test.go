package replay

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestManyProblemsOfOneKindHideNoOther(t *testing.T) {
	var alike, different []string
	for i := range 30 {
		alike = append(alike, fmt.Sprintf("seg_%08d-%016x.wab needs a missing key", i, 0xabcdef*i))
		different = append(different, "problem "+strings.Repeat("x", i))
	}
	const rare = "a part of deadletter cannot be read"
	got := shorten(append(alike, rare))
	if !slices.Contains(got, rare) || len(got) != maxProblems+1 || got[maxProblems] != "and 21 more like these" {
		t.Errorf("got %q", got)
	}
	if got := shorten(different); got[maxProblems] != "and 20 more" {
		t.Errorf("with 30 kinds, the list ends in %q", got[maxProblems])
	}
}
