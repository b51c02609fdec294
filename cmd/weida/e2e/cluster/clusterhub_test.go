//go:build cluster && linux

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func TestClusterCarriesRecordsToAHub(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	created := weidatest.Run(t, nil, "queue", "create", "/q", "--consume", "*", weidatest.Patiently,
		"--admin", nodes[0].Admin())
	urls, out := strings.Join(strings.Fields(created.Out), ","), filepath.Join(t.TempDir(), "out")
	start := func(settings string) *launch.Node {
		n, err := launch.NewWeir(launchtest.Build(t, "cmd/weir"), t.TempDir(), settings)
		weidatest.Succeed(t, err)
		t.Cleanup(n.Close)
		weidatest.Succeed(t, n.Start())
		return n
	}
	edge := start(launch.EdgeSettings(urls) + "required_ack = 'replicated'\n")
	push := func() string {
		ids, err := edge.Run([]byte(strings.Repeat("a line\n", 100)), "push", "--tracked")
		weidatest.Succeed(t, err)
		_, err = edge.Run(nil, "drain", "wait", "--timeout", "5m")
		weidatest.Succeed(t, err)
		return ids
	}
	acked := push()
	weidatest.Owner(t, nodes, "/q").P.Kill()
	start(launch.ConsumerSettings(urls) + fmt.Sprintf("[sink.file]\npath = %q\n", out))
	acked += push()
	var arrived []byte
	launchtest.Until(t, "the records at the hub", func() bool {
		arrived, _ = os.ReadFile(out)
		return bytes.Count(arrived, []byte("\n")) >= 200
	})
	// The segments show that the origins have crossed too.
	names := func(text string) []string {
		text = regexp.MustCompile(`"peer":"[^"]*"`).ReplaceAllString(text, "") // a key looks like a record id
		return slices.Sorted(slices.Values(regexp.MustCompile(`sha256:\w+|seg_[\w-]+`).FindAllString(text, -1)))
	}
	if got, want := names(string(arrived)), names(acked); len(want) != 400 || !slices.Equal(got, want) {
		t.Errorf("the edge acked\n%.400s\nand the hub delivered\n%.400s", acked, arrived)
	}
}
