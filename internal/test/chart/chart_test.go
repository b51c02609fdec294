package chart

import (
	"fmt"
	"testing"
)

func TestTicksAreRoundAndEncloseThePoints(t *testing.T) {
	for _, tc := range []struct {
		axis   Axis
		values []float64
		want   string
	}{
		{Axis{}, []float64{-12, 93}, "[-20 0 20 40 60 80 100]"},
		{Axis{}, []float64{7000, 21_000}, "[0 5000 10000 15000 20000 25000]"},
		{Axis{}, []float64{0}, "[0 1]"},
		{Axis{Log: true}, []float64{80, 4500}, "[10 100 1000 10000]"},
		{Axis{Log: true}, []float64{100}, "[100 1000]"},
	} {
		ticks, at := tc.axis.scale(tc.values, 300, 100)
		if fmt.Sprint(ticks) != tc.want {
			t.Errorf("%v: got ticks %v, want %s", tc.values, ticks, tc.want)
		}
		if got := fmt.Sprintf("%.1f %.1f", at(ticks[0]), at(ticks[len(ticks)-1])); got != "300.0 100.0" {
			t.Errorf("%v: the ticks run from and to %s", tc.values, got)
		}
	}
}
