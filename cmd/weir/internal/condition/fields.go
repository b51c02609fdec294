package condition

import (
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

// unmatchedFields reports the fields that the sink's settings name and its records lack.
func (s sinkJudge) unmatchedFields() {
	if len(s.state.UnmatchedFields) == 0 {
		return
	}
	fact := "No recent record" + s.named("for") + " has " + strings.Join(s.state.UnmatchedFields, ", nor ") + "."
	s.report("field_unmatched", admin.Warn, fact, "Records are delivered without that value. Correct the field in "+
		"the sink's settings, or mark it as optional, as in {?.name}. Then run: weir reload")
}
