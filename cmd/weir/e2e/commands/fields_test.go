package commands

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/markdown"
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

func TestTheLogStoreExamplesNameTheFileAndHost(t *testing.T) {
	host, _ := os.Hostname()
	for _, store := range []string{"Loki", "VictoriaLogs", "Elasticsearch and OpenSearch", "Datadog", "Splunk"} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			example := markdown.Read(t, "../../../../docs/sinks/presets.md").Section(store).Code("toml")[0]
			example = regexp.MustCompile(`http://[\d.:]+`).ReplaceAllString(example, "URL")
			a, path := newOwnAPI(t), filepath.Join(t.TempDir(), "app.log")
			weirtest.WriteFile(t, path, `{"text":"paid","file":"main.go"}`+"\n")
			a.startWith(example + "[source.file]\npaths = ['" + path + "']")
			sent := ""
			a.Await("the line", func() bool {
				a.mu.Lock()
				defer a.mu.Unlock()
				sent = fmt.Sprint(a.received)
				return strings.Contains(sent, "paid")
			})
			if !strings.Contains(sent, path) || !strings.Contains(sent, `"`+host+`"`) || !strings.Contains(sent, "main.go") {
				t.Error(sent)
			}
		})
	}
}
