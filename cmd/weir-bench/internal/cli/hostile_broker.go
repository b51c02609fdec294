package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/forward"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/test/launch"
)

func newHostileBroker(out io.Writer) *cobra.Command {
	var c common
	var weida string
	var peers, streams int
	cmd := &cobra.Command{
		Use:   "hostile-broker -- COMMAND [ARG]...",
		Short: "Measure an honest broker client with and without hostile peers",
		Long: "Measure an honest broker client with and without hostile peers.\n\nCOMMAND runs the peers. " +
			"It receives the arguments HOST PORT CONNECTED HALF_OPEN STREAMS, prints a line once all peers have " +
			"started, and exits when its standard input closes. See cmd/weida/e2e/broker/testdata/hostile.py.",
		Args: cobra.MinimumNArgs(1),
	}
	c.flags(cmd)
	cmd.Flags().StringVar(&weida, "weida", "bin/weida", "binary to benchmark")
	cmd.Flags().IntVar(&peers, "peers", 1000, "hostile peers; half of them never finish a handshake")
	cmd.Flags().IntVar(&streams, "streams", 100,
		"streams of each kind per peer that stall in a long header")
	cmd.RunE = func(cmd *cobra.Command, attack []string) error {
		dir, remove, err := c.workDir()
		if err != nil {
			return err
		}
		defer remove()
		b, err := proc.StartDefaultBroker(cmd.Context(), weida, dir)
		if err != nil {
			return err
		}
		host, port, err := net.SplitHostPort(b.Address())
		if err != nil {
			return errors.Join(fmt.Errorf("the broker printed %q instead of its address", b.URL), b.Kill())
		}
		attack = append(attack, host, port, strconv.Itoa(peers-peers/2), strconv.Itoa(peers/2), strconv.Itoa(streams))
		rep := report.New("an honest broker client; peak memory is the broker's", time.Now())
		rep.RecordBytes = c.bytes
		for range c.passes {
			err = errors.Join(err, c.honestClient(cmd.Context(), &rep, "alone", b.URL, b.PID()))
			err = errors.Join(err, duringAttack(cmd.Context(), attack, func() error {
				return c.honestClient(cmd.Context(), &rep, fmt.Sprintf("beside %d hostile peers", peers),
					b.URL, b.PID())
			}))
		}
		return errors.Join(err, c.print(out, rep), b.Stop())
	}
	return cmd
}

// duringAttack calls measure while the attack command runs.
func duringAttack(ctx context.Context, attack []string, measure func() error) error {
	a := exec.CommandContext(ctx, attack[0], attack[1:]...)
	a.Stderr = os.Stderr
	in, err := a.StdinPipe()
	if err != nil {
		return err
	}
	p, err := launch.Start(a)
	if err != nil {
		return err
	}
	if _, err = p.AwaitLine(p.Out, ""); err == nil {
		err = measure()
	}
	return errors.Join(err, in.Close(), p.Wait())
}

// honestClient publishes one message at a time and waits for each to be stored.
func (c *common) honestClient(ctx context.Context, rep *report.Report, name, address string, pid int) error {
	s, err := withUsage(pid, func() (load.Result, error) {
		return forward.Publish(ctx, address, 1, c.bytes, 0, c.duration)
	})
	if err != nil {
		return err
	}
	rep.Add(name, report.Sample{Result: s.Result, PeakRSS: s.PeakRSS})
	return nil
}
