package conformance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/weir-agent/weir/conformance/internal/behaviour"
)

// runClient runs the behaviour scenarios whose names match only, and prints each that does not fail.
func runClient(ctx context.Context, only string, driver []string, out io.Writer) (Report, error) {
	var report Report
	pattern, err := regexp.Compile(only)
	if err != nil {
		return report, fmt.Errorf("-run: %w", err)
	}
	for _, r := range behaviour.Run(ctx, pattern, driver) {
		switch {
		case r.Err == nil:
			report.Passed++
			fmt.Fprintln(out, "ok  ", r.Name)
		case errors.Is(r.Err, behaviour.ErrSkipped):
			report.Skipped++
			fmt.Fprintln(out, "skip", r.Name)
		default:
			report.Failures = append(report.Failures, fmt.Sprintf("%s: %v", r.Name, r.Err))
		}
	}
	return report, nil
}
