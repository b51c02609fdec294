package receivertest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/chart"
	"github.com/weir-agent/weir/internal/test/ledger"
)

// report collects the results of the scenarios. It is safe for concurrent use.
type report struct {
	mu      sync.Mutex
	ledgers map[[2]string]ledger.Result // by receiver and scenario; guarded by mu
	curves  map[string]curve            // for the outage scenario, by receiver; guarded by mu
}

// curve is the delivery rate over time around an outage.
type curve struct {
	points []chart.Point
	outage float64 // length in seconds; the outage starts at 0
}

func newReport() *report {
	return &report{ledgers: map[[2]string]ledger.Result{}, curves: map[string]curve{}}
}

func (r *report) add(receiver, scenario string, l ledger.Result, c curve) {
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
			c.points = append(c.points, chart.Point{
				X: s.at.Sub(started).Seconds(),
				Y: float64(s.delivered-last.delivered) / took.Seconds(),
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
			fmt.Printf(" %d, %d, %d, %d, %d |", l.Acked, l.Delivered, l.Duplicates, l.Dead, len(l.Lost))
		}
		fmt.Println()
	}
	var svg bytes.Buffer
	if err := errors.Join(r.plot(&svg), os.WriteFile(file, svg.Bytes(), 0o644)); err != nil {
		t.Error(err)
	}
}

// plot draws each receiver's records per second, and dashed the rate at which they reach weir.
func (r *report) plot(w io.Writer) error {
	var panels []chart.Panel
	for _, receiver := range receivers {
		c := r.curves[receiver.name]
		arriving := slices.Clone(c.points)
		for i := range arriving {
			arriving[i].Y = float64(large.rate)
		}
		panels = append(panels, chart.Panel{
			Title: receiver.name, Shade: "outage", ShadeTo: c.outage,
			X: chart.Axis{Name: "seconds since the server went down", Format: chart.Unit("")},
			Y: chart.Axis{Format: chart.Unit("/s")},
			Lines: []chart.Line{
				{Name: "arriving", Colour: "#888", Dashed: true, Points: arriving},
				{Colour: chart.Blue, Points: c.points},
			},
		})
	}
	return chart.Lines(w, 420, 200, 2, panels...)
}
