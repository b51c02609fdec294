package spool_test

import (
	"context"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/logtest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
)

type (
	embedsFunc struct{ sinks.Func }
	embedsSink struct{ sinks.Sink }
	forwards   struct {
		batchSizes
		inner sinks.Sink
	}
)

func TestOpenWarnsIfAWrapperHidesAFunction(t *testing.T) {
	f := sinks.Func(func(context.Context, record.Record) error { return nil })
	cycle := new(forwards)
	cycle.inner = cycle
	for name, c := range map[string]struct {
		sink  sinks.Sink
		warns bool
	}{
		"the function":           {f, false},
		"a wrapped batch sink":   {embedsSink{batchSizes(nil)}, false},
		"an empty field":         {forwards{}, false},
		"a cycle":                {cycle, false},
		"a pointer":              {&f, true},
		"an embedded function":   {embedsFunc{f}, true},
		"an embedded interface":  {embedsSink{f}, true},
		"an unexported field":    {&forwards{inner: f}, true},
		"a wrapper of a wrapper": {embedsSink{&forwards{inner: embedsSink{f}}}, true},
	} {
		inBubble(t, func(t *testing.T, dir string) {
			log, out := logtest.New()
			q, err := spool.Open(dir, c.sink, spool.Options{Logger: log, MaxBytes: 1 << 20})
			must(t, err)
			must(t, q.Close())
			if strings.Contains(out.String(), "wraps a sinks.Func") != c.warns {
				t.Errorf("%s: the log output is %q", name, out)
			}
		})
	}
}
