package turntest

import (
	"strings"
	"testing"
)

// WantSameTrace fails the test if two runs of one seed differ, and shows the lines up to the first difference.
func WantSameTrace(t *testing.T, first, second string) {
	t.Helper()
	if first == second {
		return
	}
	const end, context = "\n(the end)", 10
	a, b := strings.Split(first+end, "\n"), strings.Split(second+end, "\n")
	same := 0
	for a[same] == b[same] {
		same++
	}
	t.Errorf("one seed gave two traces, which differ in line %d:\n%s\nfirst:  %s\nsecond: %s", same+1,
		strings.Join(a[max(same-context, 0):same], "\n"), a[same], b[same])
}
