package setting

import (
	"cmp"
	"math"
	"testing"
)

func TestRates(t *testing.T) {
	const refused = ""
	for given, want := range map[any]string{
		0.5: "0.5", int64(20): "20", "0.25": "0.25", int64(0): "0", 0.00001: "0.00001", 1e9: "1000000000",
		-1.0: refused, 1e-300: refused, math.Inf(1): refused, "nan": refused, "30/m": refused, true: refused,
	} {
		key := new(Section).Rate("rate", new(float64), "")
		got := refused
		if cmp.Or(key.set(given), key.check()) == nil {
			got = key.value()
		}
		if got != want {
			t.Errorf("%v gives %q, want %q", given, got, want)
		}
	}
}
