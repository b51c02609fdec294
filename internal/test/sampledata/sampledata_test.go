package sampledata

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestEventsHaveTheirSizeAndDiffer(t *testing.T) {
	for size := range 400 {
		two := Events(2, size)
		if len(two[0]) != size || bytes.ContainsRune(two[0], '\n') {
			t.Errorf("%d bytes: %q", size, two[0])
		}
		if size >= 250 && (!json.Valid(two[0]) || bytes.Equal(two[0], two[1])) {
			t.Errorf("%d bytes: %s", size, two)
		}
	}
}
