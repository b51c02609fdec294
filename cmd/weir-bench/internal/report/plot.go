package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/weir-agent/weir/internal/test/chart"
)

// Bars draws each case's rate as an SVG bar chart. Cases named "group: name" are grouped and scaled
// per group. Names that start with ours are highlighted.
func (r *Report) Bars(w io.Writer, ours string) error {
	return r.bars(w, ours, func(c Case) float64 { return c.Records })
}

// MemoryBars is like Bars, for each case's peak resident memory in MiB.
func (r *Report) MemoryBars(w io.Writer) error {
	return r.bars(w, "", func(c Case) float64 { return float64(c.PeakRSS) / (1 << 20) })
}

func (r *Report) bars(w io.Writer, ours string, value func(Case) float64) error {
	r.summarise()
	var bars []chart.Bar
	for _, c := range r.Cases {
		group, name, grouped := strings.Cut(c.Name, ": ")
		if !grouped {
			group, name = "", c.Name
		}
		highlight := strings.HasPrefix(name, ours)
		bars = append(bars, chart.Bar{Group: group, Name: name, Value: value(c), Highlight: highlight})
	}
	return chart.Bars(w, bars)
}

// Plot draws latency against rate as a log-log SVG plot. The cases must be ordered by rate.
func (r *Report) Plot(w io.Writer) error {
	r.summarise()
	lines := []chart.Line{
		{Name: "p50", Colour: chart.Green, Dots: true},
		{Name: "p99", Colour: chart.Blue, Dots: true},
		{Name: "p99.9", Colour: chart.Red, Dots: true},
	}
	for _, c := range r.Cases {
		for i, latency := range []float64{c.P50, c.P99, c.P999} {
			lines[i].Points = append(lines[i].Points, chart.Point{X: c.Records, Y: latency})
		}
	}
	return chart.Lines(w, 720, 420, 1, chart.Panel{
		Title: r.Title, Lines: lines,
		X: chart.Axis{Name: "records per second", Log: true, Format: short},
		Y: chart.Axis{Name: "ack latency", Log: true, Format: micros},
	})
}

func short(v float64) string {
	switch {
	case v >= 1e6:
		return fmt.Sprintf("%gM", v/1e6)
	case v >= 1e3:
		return fmt.Sprintf("%gk", v/1e3)
	}
	return fmt.Sprintf("%g", v)
}

func micros(v float64) string {
	switch {
	case v >= 1e6:
		return fmt.Sprintf("%g s", v/1e6)
	case v >= 1e3:
		return fmt.Sprintf("%g ms", v/1e3)
	}
	return fmt.Sprintf("%g µs", v)
}
