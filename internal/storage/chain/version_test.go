package chain

import (
	"strings"
	"testing"
)

func TestLaterVersionIsNamed(t *testing.T) {
	for entries := 1; entries <= 2; entries++ {
		b := append(header(0, 0, Sum{}), make([]byte, entries*entryBytes)...)
		b[len(magic)] = 2
		if err := new(Chain).add("chain.00000001", b); err == nil || !strings.Contains(err.Error(), "version 2") {
			t.Errorf("%d entries: got %v, want an error that names the version", entries, err)
		}
	}
}
