//go:build !nootlp

package otlpsink

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

func TestACheckFindsARequestThatIsNotOTLP(t *testing.T) {
	url := new(receiver).serve(t, ProtocolHTTP)
	check := sinks.AbilitiesOf(sinktest.Open(t, New, Options{URL: url})).Check
	r := &sinktest.BatchOf("a line").Records[0]
	if got := check(t.Context(), 0, r); got != "" {
		t.Errorf("a line: %s", got)
	}
	r.Request = &record.Request{Method: "POST", Target: "/other"}
	if got := check(t.Context(), 0, r); !strings.Contains(got, "no OTLP path") {
		t.Errorf("a request for another path: %q", got)
	}
}
