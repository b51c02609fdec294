// Package report collects benchmark samples and formats them as a table, JSON or a chart.
package report

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
)

// Sample is one pass of one case.
type Sample struct {
	load.Result
	CPU     time.Duration // of the daemon
	LoadCPU time.Duration // of the load generator; 0 if not measured separately
	PeakRSS int64         // bytes, of the daemon
	PerSync float64       // records per fdatasync
	// DiskEach is the bytes on disk per record, or 0 if not measured.
	DiskEach float64
	Sharers  int     // divisor for the CPU time, such as the subscriber count; 0 for none
	Steady   *Steady // set if the rate was fixed, so that the cost by the second is of interest
}

// Steady is what a process did during a sample, beside using the CPU.
type Steady struct {
	Wakeups, Written int64
	RSS              int64 // at the end; the peak is that of the startup
}

// Case summarizes the passes of one case. Least, Most and Failed cover all passes; the other values
// come from the pass with the median rate or, at a fixed rate, the median CPU time.
type Case struct {
	Name       string  `json:"name"`
	Records    float64 `json:"records_per_second"`
	Bytes      float64 `json:"bytes_per_second,omitempty"` // payload only
	Least      float64 `json:"least"`
	Most       float64 `json:"most"`
	Failed     int64   `json:"failed"`
	P50        float64 `json:"p50_us"`
	P99        float64 `json:"p99_us"`
	P999       float64 `json:"p999_us"`
	CPUMillion float64 `json:"cpu_seconds_per_million,omitempty"`
	// LoadMillion is CPUMillion for the load generator.
	LoadMillion float64 `json:"load_cpu_seconds_per_million,omitempty"`
	PeakRSS     int64   `json:"peak_rss_bytes,omitempty"`
	RSS         int64   `json:"rss_bytes,omitempty"`
	PerSync     float64 `json:"records_per_fdatasync,omitempty"`
	DiskEach    float64 `json:"disk_bytes_per_record,omitempty"`
	CPUEach     float64 `json:"cpu_percent_of_each_sharer,omitempty"`
	CPUMillis   float64 `json:"cpu_milliseconds_per_second,omitempty"`
	Wakeups     float64 `json:"wakeups_per_second,omitempty"`
	Written     float64 `json:"written_bytes_per_second,omitempty"`
}

// Report holds the results of a run.
type Report struct {
	Title   string    `json:"title"`
	Began   time.Time `json:"began"`
	Machine Machine   `json:"machine"`
	// RecordBytes is the payload size, or 0 if it varies by case.
	RecordBytes int    `json:"record_bytes,omitempty"`
	Cases       []Case `json:"cases"`

	order   []string
	samples map[string][]Sample
}

// Machine describes the benchmark host.
type Machine struct {
	CPU    string `json:"cpu"`
	Cores  int    `json:"cores"`
	Kernel string `json:"kernel"`
	Go     string `json:"go"`
}

// New returns an empty report.
func New(title string, now time.Time) Report {
	return Report{Title: title, Began: now, Machine: machine(), samples: map[string][]Sample{}}
}

func machine() Machine {
	m := Machine{Cores: runtime.NumCPU(), Go: runtime.Version()}
	// These fields are informational, so leave them empty on error.
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(text)) {
			if name, ok := strings.CutPrefix(line, "model name"); ok {
				m.CPU = strings.TrimSpace(strings.TrimLeft(name, "\t :"))
				break
			}
		}
	}
	if text, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.Kernel = strings.TrimSpace(string(text))
	}
	return m
}

// Add adds a sample to the named case.
func (r *Report) Add(name string, s Sample) {
	if len(r.samples[name]) == 0 {
		r.order = append(r.order, name)
	}
	r.samples[name] = append(r.samples[name], s)
}

func (r *Report) summarise() {
	r.Cases = nil
	for _, name := range r.order {
		all := r.samples[name]
		slices.SortFunc(all, func(a, b Sample) int {
			if a.Steady != nil {
				return cmp.Compare(a.CPU, b.CPU)
			}
			if a.PerSecond() < b.PerSecond() {
				return -1
			}
			return 1
		})
		mid := all[len(all)/2]
		c := Case{
			Name: name, Records: mid.PerSecond(), Bytes: mid.PerSecond() * float64(r.RecordBytes),
			Least: all[0].PerSecond(), Most: all[len(all)-1].PerSecond(), PeakRSS: mid.PeakRSS, PerSync: mid.PerSync,
			DiskEach: mid.DiskEach,
		}
		us := func(q float64) float64 { return float64(mid.Latency.ValueAtQuantile(q)) / 1e3 }
		c.P50, c.P99, c.P999 = us(50), us(99), us(99.9)
		for _, s := range all {
			c.Failed += s.Failed
		}
		if mid.Records > 0 && mid.CPU > 0 {
			c.CPUMillion = mid.CPU.Seconds() / float64(mid.Records) * 1e6
			c.LoadMillion = mid.LoadCPU.Seconds() / float64(mid.Records) * 1e6
		}
		if mid.Sharers > 0 {
			c.CPUEach = 100 * mid.CPU.Seconds() / mid.Elapsed.Seconds() / float64(mid.Sharers)
		}
		if seconds := mid.Elapsed.Seconds(); mid.Steady != nil {
			c.RSS = mid.Steady.RSS
			c.CPUMillis = 1e3 * mid.CPU.Seconds() / seconds
			c.Wakeups, c.Written = float64(mid.Steady.Wakeups)/seconds, float64(mid.Steady.Written)/seconds
		}
		r.Cases = append(r.Cases, c)
	}
}

// Case summarizes the named case's samples so far.
func (r *Report) Case(name string) Case {
	r.summarise()
	for _, c := range r.Cases {
		if c.Name == name {
			return c
		}
	}
	return Case{}
}

// JSON writes the report as JSON.
func (r *Report) JSON(w io.Writer) error {
	r.summarise()
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(r)
}

// Table writes the report as a text table.
func (r *Report) Table(w io.Writer) error {
	r.summarise()
	fmt.Fprintf(w, "%s, %s: %s, %d cores, Linux %s, %s\n\n", r.Title, r.Began.Format(time.DateOnly), r.Machine.CPU,
		r.Machine.Cores, r.Machine.Kernel, r.Machine.Go)
	rows := [][]string{{
		"case", "records/s", "min..max", "MB/s", "p50 µs", "p99 µs", "p99.9 µs", "CPU s/M",
		"load CPU s/M", "peak MiB", "records/sync", "disk B/record", "CPU % each", "CPU ms/s", "wake-ups/s",
		"written kB/s", "resident MiB", "failed",
	}}
	for _, c := range r.Cases {
		rows = append(rows, []string{
			c.Name, fmt.Sprintf("%.0f", c.Records), fmt.Sprintf("%.0f..%.0f", c.Least, c.Most),
			orDash(c.Bytes / 1e6), formatMicros(c.P50), formatMicros(c.P99), formatMicros(c.P999),
			orDash(c.CPUMillion), orDash(c.LoadMillion), orDash(float64(c.PeakRSS) / (1 << 20)), orDash(c.PerSync),
			orDash(c.DiskEach),
			orDash(c.CPUEach), orDash(c.CPUMillis), orDash(c.Wakeups), orDash(c.Written / 1e3),
			orDash(float64(c.RSS) / (1 << 20)), fmt.Sprint(c.Failed),
		})
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range withoutEmpty(rows) {
		fmt.Fprintln(tw, strings.Join(row, "\t"))
	}
	return tw.Flush()
}

// withoutEmpty removes the columns that have no values.
func withoutEmpty(rows [][]string) [][]string {
	out := make([][]string, len(rows))
	for col := range rows[0] {
		if !slices.ContainsFunc(rows[1:], func(row []string) bool { return row[col] != "-" }) {
			continue
		}
		for i, row := range rows {
			out[i] = append(out[i], row[col])
		}
	}
	return out
}

// formatMicros formats microseconds, with three decimals for values below 1.
func formatMicros(v float64) string {
	if v < 1 {
		return fmt.Sprintf("%.3f", v)
	}
	return fmt.Sprintf("%.0f", v)
}

func orDash(v float64) string {
	if v == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f", v)
}
