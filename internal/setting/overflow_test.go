package setting

import (
	"reflect"
	"testing"
)

func TestAValueIsNeverTruncatedTo32Bits(t *testing.T) {
	var n int32
	field := reflect.ValueOf(&n).Elem()
	for i, err := range []error{setSize(field, "4GiB"), setSize(field, int64(1<<32+1)), setInt(field, "4294967297")} {
		if err == nil {
			t.Errorf("value %d was accepted, as %d", i, n)
		}
	}
}
