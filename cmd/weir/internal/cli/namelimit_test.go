package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestNamesAreListedAtTheirLimit(t *testing.T) {
	testtier.Extended(t)
	t.Chdir(t.TempDir())
	t.Setenv("WEIR_CONFIG", "weir.toml")
	must(t, os.WriteFile("weir.toml", []byte("admin.listen = ''\nwab.dir = 'data'\nsink.type = 'discard'\n"), 0o600))
	must(t, os.Mkdir("data", 0o700))
	log, err := wab.Open("data", wab.Options{})
	must(t, err)
	limit := wab.Defaults().MaxWriters
	var waits []func() error
	for i := range limit {
		name := wab.Naming{Owner: "user 1000", Name: fmt.Sprintf("orders-%032d", i), Position: "offset 123456789"}
		numbering := wab.Numbering{Writer: wab.NewWriter(name.Owner, name.Name), First: 1, Naming: name}
		receipt, err := log.Shards()[0].AppendNumbered(numbering, 0, record.Durable, []byte("x"))
		must(t, err)
		waits = append(waits, receipt.Wait)
	}
	for _, wait := range waits {
		must(t, wait())
	}
	must(t, log.Close())

	startDaemon(t)
	var names []admin.Name
	must(t, json.Unmarshal([]byte(output(t, "name", "list", "--json")), &names))
	if len(names) != limit {
		t.Fatalf("got %d names, want %d", len(names), limit)
	}
	if got := output(t, "name", "forget", names[0].Name); !strings.HasPrefix(got, "forgot") {
		t.Errorf("forget printed %q", got)
	}
}
