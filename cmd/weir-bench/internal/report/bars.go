package report

import (
	"cmp"
	"errors"
	"fmt"
	"html"
	"io"
	"slices"
	"strings"
)

// The bar chart's geometry, in SVG units. The chart is narrow enough to read on a phone.
const (
	barsWidth  = 560.0
	barHeight  = 16.0
	barStep    = 22.0
	barFrom    = 170.0 // right of the names
	barTo      = 470.0 // left of the values
	groupSpace = 34.0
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
	if len(r.Cases) == 0 {
		return errors.New("report: there is nothing to draw")
	}
	var groups []string
	of := map[string][]Case{}
	for _, c := range r.Cases {
		group, name, grouped := strings.Cut(c.Name, ": ")
		if !grouped {
			group, name = "", c.Name
		}
		if !slices.Contains(groups, group) {
			groups = append(groups, group)
		}
		c.Name = name
		of[group] = append(of[group], c)
	}
	height := 10 + groupSpace*float64(len(groups)) + barStep*float64(len(r.Cases))
	var b strings.Builder
	fmt.Fprintf(&b,
		`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %g %g" font-family="sans-serif" font-size="14">`+"\n"+
			`<rect width="100%%" height="100%%" fill="white"/>`+"\n", barsWidth, height)
	y := 0.0
	for _, group := range groups {
		y += groupSpace
		fmt.Fprintf(&b, `<text x="8" y="%g" font-weight="bold">%s</text>`+"\n", y-8, html.EscapeString(group))
		cases := of[group]
		most := value(slices.MaxFunc(cases, func(a, b Case) int { return cmp.Compare(value(a), value(b)) }))
		for _, c := range cases {
			colour := "#9aa5b1"
			if strings.HasPrefix(c.Name, ours) {
				colour = "#2166ac"
			}
			length := max(1, value(c)/most*(barTo-barFrom))
			fmt.Fprintf(&b, `<text x="%g" y="%g" text-anchor="end">%s</text>`, barFrom-8, y+barHeight-3,
				html.EscapeString(c.Name))
			fmt.Fprintf(&b, `<rect x="%g" y="%g" width="%.1f" height="%g" fill="%s"/>`,
				barFrom, y, length, barHeight,
				colour)
			fmt.Fprintf(&b, `<text x="%.1f" y="%g">%s</text>`+"\n",
				barFrom+length+6, y+barHeight-3, thousands(value(c)))
			y += barStep
		}
	}
	b.WriteString("</svg>\n")
	_, err := io.WriteString(w, b.String())
	return err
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
