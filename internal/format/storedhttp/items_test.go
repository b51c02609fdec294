package storedhttp

import (
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
)

// encoding is the reference for Encode. Its options are constant and valid, so there is no error.
var encoding, _ = cbor.EncOptions{Sort: cbor.SortCoreDeterministic, NilContainers: cbor.NilContainerAsEmpty}.EncMode()

func TestHeadsAreWrittenAndReadAsTheLibraryWould(t *testing.T) {
	r := &Request{Form: form, Method: "POST", Target: "/a?b", Header: http.Header{
		"B": {""}, "C": {"ü"}, "Aa": {strings.Repeat("x", 24)}, "A-Name-Of-Twenty-Four-By": {strings.Repeat("y", 256)},
	}}
	head := appendHead(nil, r)
	if want, _ := encoding.Marshal(r); string(appendBodyLength(head, 0)) != tag+string(want) {
		t.Fatalf("got %x, want %x", head, want)
	}
	if readUsualHead(string(head)) == nil {
		t.Fatal("the head is not taken for a usual one")
	}
	agree := func(head []byte) {
		got := readUsualHead(string(head))
		if got == nil {
			return
		}
		if want, err := Decode(appendBodyLength(head, 0)); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%x: got %+v, want %+v, %v", head, got, want, err)
		}
	}
	for i := range 100 { // the rest is the long value
		agree(append([]byte(nil), head[:i]...))
		for c := range 256 {
			changed := append([]byte(nil), head...)
			changed[i] = byte(c)
			agree(changed)
		}
	}
}
