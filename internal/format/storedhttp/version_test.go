package storedhttp

import (
	"strings"
	"testing"
)

// A request in a later format must not be taken for a plain record and be sent as a body.
func TestLaterVersionIsRecognizedAndRefused(t *testing.T) {
	for _, head := range []string{"\x85\x6bweir-http-2", "\x86\x6bweir-http-2", "\x85\x6cweir-http-10"} {
		record := []byte(tag + head + "\x00")
		if _, err := Decode(record); !Is(record) || err == nil || !strings.Contains(err.Error(), head[2:]) {
			t.Errorf("%q: Is = %v, %v, want an error that names the version", head, Is(record), err)
		}
	}
}
