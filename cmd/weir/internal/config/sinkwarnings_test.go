package config

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks/httpsink"
)

func TestCheckWarnsOfAnEndpointThatProvesNothing(t *testing.T) {
	c := Config{Sink: Sink{Name: DefaultName, Type: "http", byType: map[string]openable{
		"http": {Options: &httpsink.Options{URL: "http://127.0.0.1:1", Preset: httpsink.PresetSplunk}},
	}}}
	var out strings.Builder
	if err := c.PrintSample(&out); err != nil || !strings.HasPrefix(out.String(), "warning: sink default: Splunk ") {
		t.Errorf("%v\n%s", err, &out)
	}
}
