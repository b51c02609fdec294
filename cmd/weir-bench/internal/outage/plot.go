package outage

import (
	"fmt"
	"io"

	"github.com/weir-agent/weir/internal/test/chart"
)

// Plot draws each run's request rate over time as SVG.
func Plot(w io.Writer, runs []Run) error {
	var panels []chart.Panel
	bucket := Bucket.Seconds()
	for _, r := range runs {
		line := chart.Line{Colour: chart.Blue}
		for i, n := range r.Answered {
			line.Points = append(line.Points, chart.Point{X: (float64(i) + 0.5) * bucket, Y: float64(n) / bucket})
		}
		panels = append(panels, chart.Panel{
			Title: fmt.Sprintf("%s: %d requests failed", r.Name, r.Failed), Lines: []chart.Line{line},
			X: chart.Axis{Format: chart.Unit(" s")}, Y: chart.Axis{Format: chart.Unit("/s")},
			Shade: "one of two servers is down", ShadeFrom: stopAt.Seconds(), ShadeTo: startAt.Seconds(),
		})
	}
	return chart.Lines(w, 720, 200, 1, panels...)
}
