package manual

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

const (
	embeddingPage = "docs/guides/embedding.md"
	// serviceBlocks begin that page: a service, and the lines that give it an HTTP sink.
	serviceBlocks = 2
)

func TestTheEmbeddedServiceIsSmall(t *testing.T) {
	testtier.Extended(t)
	service := markdown.Read(t, root+embeddingPage).Blocks()[0].Text
	if lines := strings.Count(service, "\n"); lines > 40 {
		t.Errorf("the service has %d lines", lines)
	}
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", "./spool")
	list.Dir = root
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	modules := slices.Compact(slices.Sorted(strings.FieldsSeq(string(out))))
	if len(modules) != 9 {
		t.Errorf("the page names nine modules, and spool needs %q", modules)
	}
}

func TestTheEmbeddedServiceDelivers(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	const order = `{"order":1}`
	var arrived atomic.Bool
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		arrived.Store(string(body) == order)
	}))
	defer endpoint.Close()

	blocks := markdown.Read(t, root+embeddingPage).Blocks()
	address := testaddr.Reserve(t)
	withFunction := strings.Replace(blocks[0].Text, "127.0.0.1:8000", address, 1)
	opening := regexp.MustCompile(`(?s)\tsend :=.*?spool\.Options\{\}\)\n`)
	withSink := strings.NewReplacer(
		`weir/sinks"`, `weir/sinks/httpsink"`, `"github.com/weir-agent/weir/wab/record"`, "",
		"http://127.0.0.1:8080", endpoint.URL,
	).Replace(opening.ReplaceAllLiteralString(withFunction, blocks[1].Text))

	for _, source := range []string{withFunction, withSink} {
		cmd := exec.Command(launchtest.BuildSource(t, source))
		cmd.Dir = t.TempDir()
		p := launchtest.Start(t, cmd)
		p.Await("an ack", func() bool {
			reply, err := http.Post("http://"+address+"/orders", "application/json", strings.NewReader(order))
			return err == nil && reply.Body.Close() == nil && reply.StatusCode == http.StatusOK
		})
		p.Await("the delivery", func() bool { return arrived.Load() || strings.Contains(p.Log.String(), order) })
		if status := p.Stop(); status != 0 {
			t.Errorf("exit status %d", status)
		}
	}
}
