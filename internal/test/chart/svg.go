// Package chart draws the line and bar charts of the benchmarks and the docs, as SVG.
package chart

import (
	"fmt"
	"html"
	"io"
	"strings"
)

// Colours that readers with a colour deficiency can tell apart.
const (
	Blue  = "#2166ac"
	Green = "#1b7837"
	Red   = "#b2182b"
	grey  = "#9aa5b1"
)

// svg is a document under construction.
type svg struct{ strings.Builder }

func newSVG(width, height, fontSize float64) *svg {
	s := new(svg)
	s.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %g %g" font-family="sans-serif" font-size="%g">`,
		width, height, fontSize)
	s.add(`<rect width="100%%" height="100%%" fill="white"/>`)
	return s
}

func (s *svg) add(format string, args ...any) { fmt.Fprintf(s, format+"\n", args...) }

func (s *svg) rect(x, y, width, height float64, colour string) {
	s.add(`<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`, x, y, width, height, colour)
}

func (s *svg) line(x1, y1, x2, y2 float64, style string) {
	s.add(`<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" %s/>`, x1, y1, x2, y2, style)
}

// text draws text with its anchor, which is "start", "middle" or "end", at x, y.
func (s *svg) text(x, y float64, anchor, style, text string) {
	if text != "" {
		s.add(`<text x="%.1f" y="%.1f" text-anchor="%s" %s>%s</text>`, x, y, anchor, style, html.EscapeString(text))
	}
}

func (s *svg) finish(w io.Writer) error {
	_, err := io.WriteString(w, s.String()+"</svg>\n")
	return err
}
