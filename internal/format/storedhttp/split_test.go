package storedhttp

import (
	"bytes"
	"testing"
)

func TestSplitFindsExactlyTheBody(t *testing.T) {
	heads := Heads[string]{Value: func(r *Request) string { return r.Target }}
	for _, target := range []string{"/a", "/ab", "/a"} {
		for _, size := range []int{0, 1, 23, 24, 255, 256, 65535, 65536} {
			r := &Request{Method: "POST", Target: target, Body: bytes.Repeat([]byte{0x41}, size)}
			record, _ := Encode(r)
			if want, _ := encoding.Marshal(r); string(record) != tag+string(want) {
				t.Errorf("%d bytes: the record is not what the CBOR library writes", size)
			}
			if got, body := heads.Split(record); got != target || body == nil || !bytes.Equal(body, r.Body) {
				t.Errorf("%s with %d bytes: got %s with %d", target, size, got, len(body))
			}
			for _, wrong := range [][]byte{record[:5], record[:len(record)-1], append(record, 0)} {
				if _, body := heads.Split(wrong); body != nil {
					t.Errorf("a record of %d bytes instead of %d has a body", len(wrong), len(record))
				}
			}
		}
	}
}
