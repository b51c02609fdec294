package config

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks/clickhousesink"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/mysqlsink"
	"github.com/weir-agent/weir/sinks/natssink"
	"github.com/weir-agent/weir/sinks/pgsink"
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

func TestCheckWarnsOfAcceptedLoss(t *testing.T) {
	for _, accept := range []bool{false, true} {
		for _, o := range []Options{
			&pgsink.Options{AcceptLoss: accept}, &mysqlsink.Options{AcceptLoss: accept},
			&natssink.Options{AcceptLoss: accept}, &clickhousesink.Options{AcceptLoss: accept},
		} {
			c := Config{Sink: Sink{Name: DefaultName, Type: "any", byType: map[string]openable{"any": {Options: o}}}}
			var out strings.Builder
			err := c.PrintSample(&out)
			if err != nil || strings.Contains(out.String(), "accept_loss allows") != accept {
				t.Errorf("%T with accept_loss = %v: %v\n%s", o, accept, err, &out)
			}
		}
	}
}
