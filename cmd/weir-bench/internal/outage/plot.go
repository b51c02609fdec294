package outage

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// The plot's geometry, in SVG units.
const (
	width, panel = 720.0, 190.0
	left, right  = 60.0, 20.0
	top, bottom  = 40.0, 35.0
)

// Plot draws each run's request rate over time as SVG.
func Plot(w io.Writer, runs []Run) error {
	var b strings.Builder
	fmt.Fprintf(&b,
		`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %g %g" font-family="sans-serif" font-size="12">`+
			"\n"+`<rect width="100%%" height="100%%" fill="white"/>`+"\n", width, panel*float64(len(runs)))
	for i, r := range runs {
		r.draw(&b, panel*float64(i))
	}
	b.WriteString("</svg>\n")
	_, err := io.WriteString(w, b.String())
	return err
}

func (r Run) draw(b *strings.Builder, y float64) {
	perSecond := int64(1 / Bucket.Seconds())
	highest := float64(max(1, slices.Max(r.Answered)*perSecond))
	x := func(seconds float64) float64 { return left + seconds/endAt.Seconds()*(width-left-right) }
	foot, height := y+panel-bottom, panel-top-bottom
	fmt.Fprintf(b, `<text x="%g" y="%g" font-size="15">%s: %d requests failed</text>`+"\n", left, y+22, r.Name,
		r.Failed)
	fmt.Fprintf(b, `<rect x="%.1f" y="%g" width="%.1f" height="%g" fill="#f4e3e3"/>`+"\n", x(stopAt.Seconds()), y+top,
		x(startAt.Seconds())-x(stopAt.Seconds()), height)
	fmt.Fprintf(b, `<text x="%.1f" y="%g" fill="#b2182b">one of two servers is down</text>`+"\n",
		x(stopAt.Seconds())+6, y+top+14)
	for s := 0; s <= int(endAt.Seconds()); s++ {
		fmt.Fprintf(b, `<text x="%.1f" y="%g" text-anchor="middle">%d s</text>`+"\n", x(float64(s)), foot+16, s)
	}
	fmt.Fprintf(b,
		`<text x="%g" y="%g" text-anchor="end">%.0f/s</text><text x="%g" y="%g" text-anchor="end">0</text>`+"\n",
		left-6, y+top+5, highest, left-6, foot)
	points := make([]string, len(r.Answered))
	for i, n := range r.Answered {
		points[i] = fmt.Sprintf("%.1f,%.1f", x((float64(i)+0.5)*Bucket.Seconds()),
			foot-float64(n*perSecond)/highest*height)
	}
	fmt.Fprintf(b, `<polyline points="%s" fill="none" stroke="#2166ac" stroke-width="1.5"/>`+"\n",
		strings.Join(points, " "))
}
