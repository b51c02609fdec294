package load

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"time"
)

// RunProgram runs an external benchmark, which prints one line per operation: the duration in
// nanoseconds and the record count. Result.Elapsed is the sum of the durations.
func RunProgram(cmd *exec.Cmd) (Result, error) {
	out := Result{Latency: NewHistogram()}
	if cmd.Stderr == nil {
		cmd.Stderr = os.Stderr
	}
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return out, fmt.Errorf("load: %w", err)
	}
	lines := bufio.NewScanner(pipe)
	for lines.Scan() {
		var ns, records int64
		if _, err := fmt.Sscan(lines.Text(), &ns, &records); err != nil {
			return out, fmt.Errorf("load: %s printed %q: %w", cmd.Path, lines.Text(), err)
		}
		_ = out.Latency.RecordValue(min(ns, int64(time.Minute))) // in range
		out.Elapsed += time.Duration(ns)
		out.Records += records
	}
	if err := cmd.Wait(); err != nil {
		return out, fmt.Errorf("load: %s: %w", cmd.Path, err)
	}
	return out, lines.Err()
}
