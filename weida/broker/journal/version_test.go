package journal

import (
	"bytes"
	"errors"
	"strings"
	"testing"
)

const kindNext = 6

func TestVersionFollowsTheNextSeq(t *testing.T) {
	if got := Next(7); !bytes.Equal(got, []byte{kindNext, 7, 1}) {
		t.Errorf("Next(7) is % x", got)
	}
	for _, record := range [][]byte{{kindNext, 7}, {kindNext, 7, 1}} {
		if f := NewFold(); f.Record(record) != nil || f.Next() != 7 {
			t.Errorf("% x was not read", record)
		}
	}
	err := NewFold().Record([]byte{kindNext, 7, 2})
	if !errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("got %v, want an ErrFormat that names the version", err)
	}
}
