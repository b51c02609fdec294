package chart

import (
	"errors"
	"fmt"
	"io"
	"math"
)

// Bar is one bar of a bar chart.
type Bar struct {
	Group, Name string
	Value       float64
	Highlight   bool
}

// Bars draws a bar chart that is narrow enough for a phone. Each group has its own scale.
func Bars(w io.Writer, bars []Bar) error {
	const (
		width, barHeight, step, groupSpace = 560.0, 16.0, 22.0, 34.0
		from, to                           = 170.0, 470.0 // between the names and the values
	)
	if len(bars) == 0 {
		return errors.New("chart: there is nothing to draw")
	}
	var groups []string
	most := map[string]float64{}
	for _, b := range bars {
		if _, known := most[b.Group]; !known {
			groups = append(groups, b.Group)
		}
		most[b.Group] = max(most[b.Group], b.Value, math.SmallestNonzeroFloat64)
	}
	s, y := newSVG(width, 10+groupSpace*float64(len(groups))+step*float64(len(bars)), 14), 0.0
	for _, group := range groups {
		y += groupSpace
		s.text(8, y-8, "start", `font-weight="bold"`, group)
		for _, b := range bars {
			if b.Group != group {
				continue
			}
			colour, length := grey, max(1, b.Value/most[group]*(to-from))
			if b.Highlight {
				colour = Blue
			}
			s.text(from-8, y+barHeight-3, "end", "", b.Name)
			s.rect(from, y, length, barHeight, colour)
			s.text(from+length+6, y+barHeight-3, "start", "", thousands(b.Value))
			y += step
		}
	}
	return s.finish(w)
}

// thousands formats v with three significant digits and separators, such as 12,300.
func thousands(v float64) string {
	unit := 1.0
	for v/unit >= 1000 {
		unit *= 10
	}
	digits := fmt.Sprintf("%.0f", float64(int(v/unit+0.5))*unit)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}
