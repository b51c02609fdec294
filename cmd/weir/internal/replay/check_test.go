package replay

import (
	"context"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func TestADryRunReportsWhatWeirWouldReject(t *testing.T) {
	withRig(t, func(r *rig) {
		r.start()
		r.pass(3)
		result, err := r.plan(Options{}).Check(r.Context(), sinks.Abilities{}, func(Progress) {})
		if err != nil || result.Records != 3 || len(result.Problems) > 0 {
			r.Errorf("without a check: got %+v, %v", result, err)
		}
		picky := sinks.Abilities{Check: func(_ context.Context, _ int, one *record.Record) string {
			if one.Index == 2 {
				return "no field"
			}
			return ""
		}}
		result, err = r.plan(Options{}).Check(r.Context(), picky, func(Progress) {})
		r.must(err)
		if len(result.Problems) == 0 || result.Problems[0] != "weir would reject 1 record before sending" {
			r.Errorf("got %+v", result)
		}
	})
}
