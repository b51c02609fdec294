package cli

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/wab/record"
)

func newDrain() *cobra.Command {
	var c common
	var records int64
	var config string
	cmd := &cobra.Command{
		Use:   "drain",
		Short: "Measure how fast a backlog drains to a loopback endpoint or a configured sink",
	}
	c.caseFlags(cmd)
	cmd.Flags().Int64Var(&records, "records", 1_000_000, "records in the backlog (the raw cases use a tenth)")
	cmd.Flags().StringVar(&config, "config", "",
		"weir configuration whose sink is measured instead of the loopback endpoint")
	other := cmd.Flags().String("other", "", "another weir binary, which drains to the loopback endpoint too")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		older := c
		older.weir = *other
		var cases []benchCase
		formats := []string{"ndjson", "json", "raw", rawSigned, rawHTTP2, "loki", lokiWithFields}
		if config != "" {
			formats = nil
			cases = append(cases, benchCase{
				"drain, " + filepath.Base(config),
				func(ctx context.Context, dir string) (report.Sample, error) {
					return c.drain(ctx, dir, []string{"--config", config}, records,
						func(ctx context.Context, d *proc.Daemon) (int64, error) {
							left, err := d.Backlog(ctx)
							return records - left, err
						})
				},
			})
		}
		for _, format := range formats {
			n := records
			if strings.HasPrefix(format, "raw") {
				n /= 10
			}
			if format == "raw" || format == rawHTTP2 {
				cases = append(cases, benchCase{
					format + ": bare client",
					func(ctx context.Context, dir string) (report.Sample, error) {
						return withEndpoint(dir, format, func(e *counter) (report.Sample, error) {
							return c.bareClient(ctx, e, n)
						})
					},
				})
			}
			cases = append(cases, c.drainCase("weir", format, n))
			if *other != "" {
				cases = append(cases, older.drainCase("other", format, n))
			}
		}
		return c.runAndPrint(cmd, "drain", cases)
	}
	return cmd
}

func (c *common) drainCase(name, format string, records int64) benchCase {
	return benchCase{format + ": " + name, func(ctx context.Context, dir string) (report.Sample, error) {
		return withEndpoint(dir, format, func(e *counter) (report.Sample, error) {
			return c.drainHTTP(ctx, e, dir, format, records)
		})
	}}
}

const (
	rawSigned      = "raw signed"
	rawHTTP2       = "raw over HTTP/2"
	lokiWithFields = "loki with three fields"
)

// settingsOf returns the lines of [sink.http] that choose a format.
func settingsOf(format string) string {
	switch format {
	case rawHTTP2, rawSigned:
		return "format = 'raw'"
	case "loki":
		return "preset = 'loki'"
	case lokiWithFields:
		return "preset = 'loki'\ntime_field = '{.at}'\nlabels = { level = '{.severity}', till = '{.till}' }"
	}
	return fmt.Sprintf("format = %q", format)
}

// counter is an endpoint that only counts the records of a format.
type counter struct {
	*endpoint.Endpoint
	format  string
	records atomic.Int64
}

func (c *counter) count(_ http.Header, body []byte) int {
	n := 1
	switch c.format {
	case "ndjson":
		n = bytes.Count(body, []byte("\n"))
	case "json":
		n = bytes.Count(body, []byte(`x":`)) // the end of "index", whose rare first byte is quick to find
	case "loki", lokiWithFields:
		n = bytes.Count(body, []byte(`["`))
	}
	c.records.Add(int64(n))
	return http.StatusNoContent
}

func withEndpoint(dir, format string, measure func(*counter) (report.Sample, error)) (report.Sample, error) {
	e := &counter{format: format}
	var err error
	if format == rawHTTP2 {
		e.Endpoint, err = endpoint.StartHTTP2(e.count, filepath.Join(dir, "endpoint.pem"))
	} else {
		e.Endpoint, err = endpoint.Start(e.count)
	}
	if err != nil {
		return report.Sample{}, err
	}
	defer e.Close()
	return measure(e)
}

func (c *common) drainHTTP(ctx context.Context, e *counter, dir, format string, records int64) (report.Sample, error) {
	config := filepath.Join(dir, "weir.toml")
	text := fmt.Sprintf("[sink]\ntype = 'http'\n[sink.http]\nurl = %q\nca_file = %q\n%s\n",
		e.URL, e.CAFile, settingsOf(format))
	if format == rawSigned {
		secret := filepath.Join(dir, "signing.secret")
		if err := os.WriteFile(secret, []byte(signing.NewSecret()), 0o600); err != nil {
			return report.Sample{}, err
		}
		text += fmt.Sprintf("signing_secret_file = %q\n", secret)
	}
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return report.Sample{}, err
	}
	return c.drain(ctx, dir, []string{"--config", config}, records, func(context.Context, *proc.Daemon) (int64, error) {
		return e.records.Load(), nil
	})
}

// drain starts weir with args, builds a backlog and times its delivery. delivered returns the
// number of records that have arrived.
func (c *common) drain(ctx context.Context, dir string, args []string, records int64,
	delivered func(context.Context, *proc.Daemon) (int64, error),
) (report.Sample, error) {
	d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), append(args, "--log-level", "warn")...)
	if err != nil {
		return report.Sample{}, err
	}
	if err := d.Post(ctx, "/api/v1/drain/pause"); err != nil {
		return report.Sample{}, err
	}
	if err := c.backlog(ctx, d, records); err != nil {
		return report.Sample{}, err
	}
	s, err := withUsage(d.PID(), func() (load.Result, error) {
		began := time.Now()
		if err := d.Post(ctx, "/api/v1/drain/resume"); err != nil {
			return load.Result{}, err
		}
		err := until(ctx, func() (bool, error) {
			n, err := delivered(ctx, d)
			return n >= records, err
		})
		return load.Result{Records: records, Elapsed: time.Since(began), Latency: load.NewHistogram()}, err
	})
	if err != nil {
		return s, err
	}
	return s, d.Stop()
}

// until polls done until it returns true or an error.
func until(ctx context.Context, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// backlog pushes the given number of records in batches. The payloads contain no newlines.
func (c *common) backlog(ctx context.Context, d *proc.Daemon, records int64) error {
	for left := records; left > 0; {
		batch := min(left, 1000, int64(max(8<<20/max(c.bytes, 1), 1))) // it must fit into a frame
		r, err := load.Run(ctx, load.Options{
			Socket: d.Socket, Connections: 1, InFlight: 4, Batch: int(batch), Tier: record.Durable, Bytes: c.bytes,
			Duration: time.Minute, Frames: left / batch,
		})
		if err != nil {
			return err
		}
		if r.Failed > 0 {
			return fmt.Errorf("%d backlog records were refused", r.Failed)
		}
		left -= r.Records
	}
	return nil
}
