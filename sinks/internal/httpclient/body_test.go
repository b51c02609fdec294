package httpclient

import (
	"errors"
	"io"
	"testing"
)

// A transport may read a body after the request has finished. It must get an error, not the
// contents of a reused buffer.
func TestReleasedBodyIsNotRead(t *testing.T) {
	t.Parallel()
	data := []byte("abcdef")
	b := NewBody(data)
	first, err := b.reader()
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 3)
	if n, err := first.Read(got); n != 3 || err != nil {
		t.Fatalf("Read = %d, %v", n, err)
	}
	again, err := b.reader()
	if err != nil {
		t.Fatal(err)
	}
	if all, err := io.ReadAll(again); string(all) != "abcdef" || err != nil {
		t.Errorf("a second reader = %q, %v, want all from the start", all, err)
	}
	b.Release()
	copy(data, "uvwxyz")
	late, err := b.reader()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range []io.Reader{first, again, late} {
		if n, err := r.Read(got); n != 0 || !errors.Is(err, errReleased) {
			t.Errorf("Read after release = %d, %v, want %v", n, err, errReleased)
		}
	}
}
