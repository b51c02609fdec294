package chart

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Point is a point of a line.
type Point struct{ X, Y float64 }

// Line is a line of a panel.
type Line struct {
	Name, Colour string // the name, if any, stands at its right end
	Points       []Point
	Dots, Dashed bool
}

// Axis is an axis of a panel. It covers all points; a linear one also covers 0.
type Axis struct {
	Name   string
	Log    bool
	Format func(float64) string // labels a tick
}

// Panel is a pair of axes with lines.
type Panel struct {
	Title string
	X, Y  Axis
	Lines []Line
	// From ShadeFrom to ShadeTo on the X axis, the background is grey and says Shade.
	Shade              string
	ShadeFrom, ShadeTo float64
}

// Unit returns a Format for ticks that appends unit to the number.
func Unit(unit string) func(float64) string {
	return func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 32) + unit }
}

// Lines draws panels of the given size in SVG units, in rows of columns.
func Lines(w io.Writer, width, height float64, columns int, panels ...Panel) error {
	if !slices.ContainsFunc(panels, func(p Panel) bool { return len(p.points()) > 0 }) {
		return errors.New("chart: there is nothing to draw")
	}
	rows := (len(panels) + columns - 1) / columns
	s := newSVG(width*float64(columns), height*float64(rows), 12)
	for i, p := range panels {
		s.add(`<g transform="translate(%g %g)">`, float64(i%columns)*width, float64(i/columns)*height)
		p.draw(s, width, height)
		s.add(`</g>`)
	}
	return s.finish(w)
}

func (p Panel) points() (all []Point) {
	for _, l := range p.Lines {
		all = append(all, l.Points...)
	}
	return all
}

func (p Panel) draw(s *svg, width, height float64) {
	left, right, top, bottom := 75.0, width-60, 35.0, height-45
	s.text(left, 22, "start", `font-size="15"`, p.Title)
	var xs, ys []float64
	for _, point := range p.points() {
		xs, ys = append(xs, point.X), append(ys, point.Y)
	}
	if len(xs) == 0 {
		return
	}
	xTicks, x := p.X.scale(xs, left, right)
	yTicks, y := p.Y.scale(ys, bottom, top)
	if p.ShadeTo > p.ShadeFrom {
		s.rect(x(p.ShadeFrom), top, x(p.ShadeTo)-x(p.ShadeFrom), bottom-top, "#e8e8e8")
		s.text(x(p.ShadeFrom)+6, top+14, "start", `fill="#555"`, p.Shade)
	}
	for _, v := range xTicks {
		s.line(x(v), top, x(v), bottom, `stroke="#ddd"`)
		s.text(x(v), bottom+16, "middle", "", p.X.Format(v))
	}
	for _, v := range yTicks {
		s.line(left, y(v), right, y(v), `stroke="#ddd"`)
		s.text(left-6, y(v)+4, "end", "", p.Y.Format(v))
	}
	s.text((left+right)/2, bottom+34, "middle", "", p.X.Name)
	s.text(-(top+bottom)/2, 18, "middle", `transform="rotate(-90)"`, p.Y.Name)
	for _, l := range p.Lines {
		l.draw(s, x, y)
	}
}

func (l Line) draw(s *svg, x, y func(float64) float64) {
	var path []string
	for i, p := range l.Points {
		path = append(path, fmt.Sprintf("%.1f,%.1f", x(p.X), y(p.Y)))
		if l.Dots {
			s.add(`<circle cx="%.1f" cy="%.1f" r="3" fill="%s"/>`, x(p.X), y(p.Y), l.Colour)
		}
		if i == len(l.Points)-1 {
			s.text(x(p.X)+6, y(p.Y)+4, "start", `fill="`+l.Colour+`"`, l.Name)
		}
	}
	dashes := "none"
	if l.Dashed {
		dashes = "4 3"
	}
	s.add(`<polyline points="%s" fill="none" stroke="%s" stroke-width="1.5" stroke-dasharray="%s"/>`,
		strings.Join(path, " "), l.Colour, dashes)
}

// scale returns round ticks that enclose the values, and a function that maps the first tick to the
// coordinate from and the last to the coordinate to.
func (a Axis) scale(values []float64, from, to float64) (ticks []float64, at func(float64) float64) {
	in, out := func(v float64) float64 { return v }, func(v float64) float64 { return v }
	low, high, step := slices.Min(values), slices.Max(values), 1.0
	if a.Log {
		const least = 1e-3 // stands in for 0, which a logarithmic axis does not have
		in = func(v float64) float64 { return math.Log10(max(v, least)) }
		out = func(v float64) float64 { return math.Pow(10, v) }
	} else if low, high = min(low, 0), max(high, 0); high > low {
		// 1, 2 or 5 times a power of ten, for at most six intervals before rounding.
		power := math.Pow(10, math.Floor(math.Log10((high-low)/6)))
		factors := []float64{1, 2, 5, 10}
		step = power * factors[slices.IndexFunc(factors, func(f float64) bool { return f*power*6 >= high-low })]
	}
	first := math.Floor(in(low) / step)
	last := max(math.Ceil(in(high)/step), first+1)
	for i := first; i <= last; i++ {
		ticks = append(ticks, out(i*step))
	}
	return ticks, func(v float64) float64 { return from + (in(v)/step-first)/(last-first)*(to-from) }
}
