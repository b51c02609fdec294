package main

import (
	"strings"
	"testing"
)

func TestAFieldThatNeverMatchesIsNamed(t *testing.T) {
	t.Parallel()
	const record = `{"userId":7}`
	withLabel := func(field string) string { return typedSink + "preset = 'datadog'\nlabels.user = '" + field + "'" }
	a := newOwnAPI(t)
	a.startWith(typedSink)
	for _, step := range []struct {
		field  string
		status int
	}{{"{.user_id}", 1}, {"{?.user_id}", 0}, {"{.user_id|0}", 0}, {"{.userId}", 0}} {
		a.configure(withLabel(step.field))
		a.run("reload", 0)
		a.push(strings.Repeat(record+"\n", 99) + record)
		a.run("drain wait", 0)
		for _, out := range []string{a.run("status --check=warn", step.status), a.run("sink try "+record, 0)} {
			if strings.Contains(out, "{.user_id}") != (step.status != 0) {
				t.Errorf("%s: %s", step.field, out)
			}
		}
	}
}
