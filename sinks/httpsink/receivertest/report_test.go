package receivertest

import (
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

// report collects the results of the scenarios. It is safe for concurrent use.
type report struct {
	mu      sync.Mutex
	ledgers map[[2]string]ledger // by receiver and scenario; guarded by mu
	curves  map[string]curve     // for the outage scenario, by receiver; guarded by mu
}

// curve is the delivery rate over time around an outage.
type curve struct {
	points []point
	outage float64 // length in seconds; the outage starts at 0
}

type point struct{ second, rate float64 }

func newReport() *report {
	return &report{ledgers: map[[2]string]ledger{}, curves: map[string]curve{}}
}

func (r *report) add(receiver, scenario string, l ledger, c curve) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ledgers[[2]string{receiver, scenario}] = l
	if scenario == "outage" {
		r.curves[receiver] = c
	}
}

// curve averages the rate over 3-second intervals, because one batch can take that long.
func (d *daemon) curve(started, ended time.Time) curve {
	c := curve{outage: ended.Sub(started).Seconds()}
	if len(d.samples) == 0 {
		return c
	}
	last := d.samples[0]
	for _, s := range d.samples {
		if took := s.at.Sub(last.at); took >= 3*time.Second {
			c.points = append(c.points, point{
				s.at.Sub(started).Seconds(),
				float64(s.delivered-last.delivered) / took.Seconds(),
			})
			last = s
		}
	}
	return c
}

// write prints the table and writes the plot to file.
func (r *report) write(t *testing.T, file string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Print("\nAcked, stored, duplicated, dead-lettered, lost:\n\n| receiver |")
	for _, s := range scenarios {
		fmt.Printf(" %s |", s.name)
	}
	fmt.Println("\n|---" + strings.Repeat("|---", len(scenarios)) + "|")
	for _, receiver := range receivers {
		fmt.Printf("| %s |", receiver.name)
		for _, s := range scenarios {
			l := r.ledgers[[2]string{receiver.name, s.name}]
			fmt.Printf(" %d, %d, %d, %d, %d |", l.acked, l.stored, l.duplicates, l.dead, l.lost)
		}
		fmt.Println()
	}
	if err := os.WriteFile(file, []byte(r.plot()), 0o644); err != nil {
		t.Error(err)
	}
}

// Plot geometry in SVG units. There is one panel per receiver, two per row.
const (
	panelWidth, panelHeight = 400.0, 190.0
	left, right             = 60.0, 15.0
	top, bottom             = 35.0, 35.0
)

// svg builds an SVG document.
type svg struct{ strings.Builder }

func (s *svg) add(format string, args ...any) { fmt.Fprintf(s, format+"\n", args...) }

func (s *svg) line(x1, y1, x2, y2 float64, style string) {
	s.add(`<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" %s/>`, x1, y1, x2, y2, style)
}

// text draws text at x, y. anchor is "start", "middle" or "end".
func (s *svg) text(x, y float64, anchor, text string) {
	s.add(`<text x="%.1f" y="%.1f" text-anchor="%s">%s</text>`, x, y, anchor, text)
}

func (r *report) plot() string {
	var s svg
	height := float64((len(receivers)+1)/2) * panelHeight
	s.add(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %g %g"`, 2*panelWidth, height+25)
	s.add(` font-family="sans-serif" font-size="12"><rect width="100%%" height="100%%" fill="white"/>`)
	for i, receiver := range receivers {
		s.add(`<g transform="translate(%g %g)">`, float64(i%2)*panelWidth, float64(i/2)*panelHeight)
		s.panel(receiver.name, r.curves[receiver.name])
		s.add(`</g>`)
	}
	s.text(panelWidth, height+12, "middle", "seconds since the server went down; "+
		"grey: outage; dashed: rate of records arriving at weir")
	s.add(`</svg>`)
	return s.String()
}

// panel plots one receiver's records per second.
func (s *svg) panel(name string, c curve) {
	arriving := float64(large.rate)
	from, to, most := 0.0, 1.0, arriving
	for _, p := range c.points {
		from, to, most = min(from, p.second), max(to, p.second), max(most, p.rate)
	}
	step := math.Pow(10, math.Floor(math.Log10(most)))
	most = math.Ceil(most/step) * step
	x := func(second float64) float64 { return left + (second-from)/(to-from)*(panelWidth-left-right) }
	y := func(rate float64) float64 { return panelHeight - bottom - rate/most*(panelHeight-top-bottom) }
	s.text(left, 22, "start", name)
	s.add(`<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="#e8e8e8"/>`,
		x(0), y(most), x(c.outage)-x(0), y(0)-y(most))
	for _, rate := range []float64{0, most / 2, most} {
		s.line(left, y(rate), panelWidth-right, y(rate), `stroke="#ccc"`)
		s.text(left-5, y(rate)+4, "end", fmt.Sprint(rate, "/s"))
	}
	for second := 0.0; second <= to; second += 30 {
		s.text(x(second), y(0)+16, "middle", fmt.Sprint(second))
	}
	s.line(left, y(arriving), panelWidth-right, y(arriving), `stroke="#888" stroke-dasharray="4 3"`)
	line := make([]string, 0, len(c.points))
	for _, p := range c.points {
		line = append(line, fmt.Sprintf("%.1f,%.1f", x(p.second), y(p.rate)))
	}
	s.add(`<polyline points="%s" fill="none" stroke="#2166ac" stroke-width="1.5"/>`, strings.Join(line, " "))
}
