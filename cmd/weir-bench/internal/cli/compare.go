package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/compare"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
)

// compareLoads returns the workloads to run against each system.
func (c *common) compareLoads() []compare.Load {
	return []compare.Load{
		{Connections: 1, InFlight: 1, Bytes: c.bytes, Duration: c.duration},
		{Connections: 16, InFlight: 1, Bytes: c.bytes, Duration: c.duration},
		{Connections: 64, InFlight: 1, Bytes: c.bytes, Duration: c.duration},
		{Connections: 256, InFlight: 1, Bytes: c.bytes, Duration: c.duration},
		{Connections: 1, InFlight: 256, Bytes: c.bytes, Duration: c.duration},
		{Connections: 4, InFlight: 256, Bytes: c.bytes, Duration: c.duration},
	}
}

func newCompare(out io.Writer) *cobra.Command {
	var c common
	cmd := &cobra.Command{
		Use:   "compare",
		Short: "Compare weir with other systems configured for durability, skipping any that are not installed",
	}
	var other string
	c.caseFlags(cmd)
	cmd.Flags().StringVar(&other, "other", "", "second weir binary to compare")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		rep := report.New("compare: acks for durable records", time.Now())
		rep.RecordBytes = c.bytes
		var missing []error
		for pass := range c.passes {
			missing = nil
			systems := c.servers(other)
			if pass%2 == 1 { // the system that runs first is up to 10% slower
				slices.Reverse(systems)
			}
			for _, l := range c.compareLoads() {
				for _, s := range systems {
					if !c.wants(caseName(s.Name, l)) {
						continue
					}
					err := c.compareOne(cmd.Context(), &rep, s, l)
					if errors.Is(err, compare.ErrMissing) {
						missing = append(missing, fmt.Errorf("%s: %w", s.Name, err))
						continue
					}
					if err != nil {
						return fmt.Errorf("%s: %w", s.Name, err)
					}
				}
				if err := c.compareEmbedded(cmd.Context(), &rep, l, &missing); err != nil {
					return err
				}
			}
		}
		if err := c.print(out, rep); err != nil || c.asJSON {
			return err
		}
		fmt.Fprintln(out)
		for _, s := range append(c.servers(other), compare.Embedded()...) {
			fmt.Fprintf(out, "%s: %s\n", s.Name, s.Setting)
		}
		if err := errors.Join(missing...); err != nil {
			fmt.Fprintf(out, "skipped:\n%v\n", err)
		}
		return nil
	}
	return cmd
}

// servers returns the systems that run as servers. other is an optional second weir binary.
func (c *common) servers(other string) []compare.System {
	floor := compare.Floor(func(ctx context.Context, dir string) (*compare.Server, error) {
		return startFloor(ctx, dir, false)
	})
	return append(compare.Systems(c.weir, other), floor)
}

func caseName(system string, l compare.Load) string {
	producers := fmt.Sprintf("%d producers", l.Connections)
	if l.Connections == 1 {
		producers = "1 producer"
	}
	if l.InFlight == 1 {
		return producers + " waiting for each ack: " + system
	}
	return fmt.Sprintf("%s, %d records in flight each: %s", producers, l.InFlight, system)
}

func (c *common) compareOne(ctx context.Context, rep *report.Report, s compare.System, l compare.Load) error {
	dir, remove, err := c.workDir()
	if err != nil {
		return err
	}
	defer remove()
	syscall.Sync() // do not charge this system for the previous one's dirty pages
	srv, err := s.Start(ctx, dir)
	if err != nil {
		return err
	}
	sample, err := withUsage(srv.PID, func() (load.Result, error) { return compare.Run(ctx, s, srv, l) })
	if err == nil {
		rep.Add(caseName(s.Name, l), sample)
	}
	_ = srv.Stop() // the exit status after SIGTERM varies by system
	return err
}

func (c *common) compareEmbedded(ctx context.Context, rep *report.Report, l compare.Load, missing *[]error) error {
	for _, s := range compare.Embedded() {
		if !c.wants(caseName(s.Name, l)) {
			continue
		}
		dir, remove, err := c.workDir()
		if err != nil {
			return err
		}
		r, err := compare.RunEmbedded(ctx, s.Name, dir, l)
		remove()
		if errors.Is(err, compare.ErrMissing) {
			*missing = append(*missing, fmt.Errorf("%s: %w", s.Name, err))
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
		rep.Add(caseName(s.Name, l), report.Sample{Result: r})
	}
	return nil
}
