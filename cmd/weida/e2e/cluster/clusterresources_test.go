//go:build cluster

package cluster

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida/cluster"
)

func (s *site) get(route string, into any) {
	s.t.Helper()
	weidatest.Succeed(s.t, brokerapi.NewClient(s.nodes[0].Admin()).Do(s.t.Context(), http.MethodGet, route, nil, into))
}

// wantLines runs a command, and checks its exit status and parts of what it says.
func (s *site) wantLines(code int, args []string, parts ...string) {
	s.t.Helper()
	r := s.try(args...)
	for _, part := range parts {
		r.Want(s.t, code, "", part)
	}
}

func TestClusterAcceptsARepeatedCreate(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	create := []string{"queue", "create", "/q", weidatest.Patiently}
	a, b := "sha256:"+strings.Repeat("a", 64), "sha256:"+strings.Repeat("b", 64)
	first := s.try(append(create, "--consume", a+","+b, "--max-retry-delay", "2m")...)
	s.try(append(create, "--consume", b+","+a, "--max-retry-delay", "120s", "--replicas", "3",
		"--retry-delay", "1s", "--max-bytes", "64MiB", "--max-unsettled", "256", "--known-ids", "65536",
		"--settle-timeout", "0s")...).Want(t, 0, first.Out, "")
	s.try(append(create, "--consume", a)...).Want(t, 1, "", "exists with other settings (consume, max_retry_delay)")
	var all []cluster.Resource
	s.get("/api/v1/resources", &all)
	if first.Code != 0 || len(all) != 1 || all[0].Queue.Generation != 1 || len(all[0].Queue.Spec.Consume) != 2 {
		t.Errorf("got %+v after %+v, want the queue as it was first created", all, first)
	}

	for flag, defaults := range map[string][]string{
		"--to=mqtt://%s/t":    {"--convert", "labels", "--max-in-flight", "256"},
		"--to=zmq://%s/req":   {"--max-in-flight", "16"},
		"--from=zmq://%s/rep": {"--max-message-bytes", "1MiB"},
	} {
		address := fmt.Sprintf(flag, testaddr.Reserve(t))
		create = []string{"connector", "create", "c", "--queue", "/q", "--wait", "0", address}
		s.must(create...)
		s.must(append(create, defaults...)...)
		s.try(append(create, "--convert", "body")...).Want(t, 1, "", "with other settings")
		s.must("connector", "delete", "c")
	}
}

func TestClusterAPIStatusCodes(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	s.must("queue", "create", "/q", weidatest.Patiently)
	client := brokerapi.NewClient(s.nodes[0].Admin())
	var cut bytes.Buffer
	z := gzip.NewWriter(&cut)
	_, err := z.Write([]byte(`{"version":1,"path":"/cut"}` + "\n\x09cut"))
	weidatest.Succeed(t, errors.Join(err, z.Close()))
	const everyField = `{"path":"/q","replicas":3,"max_bytes":0,"max_unsettled":0,"max_attempts":0,"dead_letter":"",` +
		`"known_ids":0,"publish":[],"consume":["*"],"retry_delay":"","max_retry_delay":"","settle_timeout":""}`
	for _, c := range []struct {
		method, route, body string
		status              int
		text                string
	}{
		{"PATCH", "queues?path=/q", `{"path":"/q","publsh":["root"]}`, 400, `["publsh"] cannot be set`},
		{"PATCH", "queues?path=/q", `{"path":"/x"}`, 400, `["path"] cannot be set`},
		{"PATCH", "queues?path=/none", `{}`, 404, "/none"},
		{"GET", "backup?path=/none", "", 404, "/none"},
		{"POST", "backup", cut.String(), 400, "damaged"},
		{"POST", "nodes/drain?name=none", "", 404, "none"},
		{"POST", "nodes/drain?name=none&force=true", "", 404, "none"},
		{"DELETE", "nodes?name=none", "", 404, "none"},
		{"DELETE", "nodes?name=none&force=true", "", 404, "none"},
		{"DELETE", "connectors?name=none", "", 404, "none"},
		{"PATCH", "queues?path=/q", everyField, 200, ""},
		{"PATCH", "queues?path=/q", `{"max_unsettled":7,"comment":"ignored"}`, 200, ""},
	} {
		resp, err := client.Open(t.Context(), c.method, "/api/v1/"+c.route, strings.NewReader(c.body))
		if err != nil {
			t.Errorf("%s %s: %v", c.method, c.route, err)
			continue
		}
		text, err := io.ReadAll(resp.Body)
		weidatest.Succeed(t, errors.Join(err, resp.Body.Close()))
		if resp.StatusCode != c.status || !strings.Contains(string(text), c.text) {
			t.Errorf("%s %s: got %s %q, want %d and %q", c.method, c.route, resp.Status, text, c.status, c.text)
		}
	}
	var all []cluster.Resource
	s.get("/api/v1/resources", &all)
	if len(all) != 1 || all[0].Queue.Generation != 3 || all[0].Queue.Spec.MaxUnsettled != 7 {
		t.Errorf("got %+v, want only the last two changes", all)
	}
}

func TestClusterRestoresWhatIsMissing(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	put := func(queue, lines string) {
		weidatest.Run(t, strings.NewReader(lines), "send", "--confirm", s.nodes[0].URL(queue)).Want(t, 0, "", "")
	}
	password := filepath.Join(t.TempDir(), "password")
	weidatest.Succeed(t, os.WriteFile(password, []byte("a secret\n"), 0o600))
	s.must("queue", "create", "/z-dead", weidatest.Patiently)
	s.must("queue", "create", "/orders", weidatest.Patiently, "--max-attempts", "3", "--dead-letter", "/z-dead")
	s.must("connector", "create", "feed", "--queue", "/orders", "--wait", "0", "--password-file", password,
		"--from", "mqtt://user@"+testaddr.Reserve(t)+"/orders")
	put("/orders", "a\nb\n")
	var connectors []cluster.ConnectorSpec
	s.get("/api/v1/backup/connectors", &connectors)
	dir := filepath.Join(t.TempDir(), "saved [1]")
	s.wantLines(0, []string{"cluster", "backup", dir}, "connector feed: written")
	put("/z-dead", "later\n")

	deleteOrders := func() {
		s.must("connector", "delete", "feed")
		s.must("queue", "delete", "/orders", "--force")
	}
	wantOrders := func() {
		t.Helper()
		s.try("queue", "peek", "/orders", "--raw").Want(t, 0, "ab", "")
		var restored []cluster.ConnectorSpec
		s.get("/api/v1/backup/connectors", &restored)
		if len(restored) != 1 || restored[0] != connectors[0] || restored[0].Login.Password != "a secret" {
			t.Errorf("got the connectors %+v, want %+v", restored, connectors)
		}
	}
	restore := []string{"cluster", "restore", dir}
	deleteOrders()
	s.wantLines(0, restore, "skipped, because queue /z-dead already exists", "restored queue /orders", "feed: restored")
	wantOrders()
	s.try("queue", "peek", "/z-dead", "--raw").Want(t, 0, "later", "")
	s.wantLines(0, restore, "queue /orders already exists", "feed: skipped, because it already exists")

	deleteOrders()
	s.wantLines(0, []string{"cluster", "restore", filepath.Join(dir, "%2Forders.queue.gz"), "--no-connectors"},
		"restored queue /orders", "feed: skipped, because of --no-connectors")
	s.wantLines(0, restore, "feed: restored")
	wantOrders()

	// The dead-letter queue comes first although its name is last, and a damaged file stops neither.
	deleteOrders()
	s.must("queue", "delete", "/z-dead", "--force")
	s.wantLines(1, []string{"cluster", "restore", filepath.Join(dir, "%2Forders.queue.gz")},
		"its dead-letter queue /z-dead does not exist; restore that queue first")
	weidatest.Succeed(t, os.WriteFile(filepath.Join(dir, "%2Fbad.queue.gz"), []byte("damaged"), 0o600))
	s.wantLines(1, restore, "%2Fbad.queue.gz: not a backup file", "restored queue /z-dead")
	wantOrders()

	// A later version of the file's format is refused.
	saved := filepath.Join(dir, "%2Forders.connectors.json")
	restore = []string{"cluster", "restore", filepath.Join(dir, "%2Forders.queue.gz")}
	weidatest.Succeed(t, os.WriteFile(saved, []byte(`{"version":2,"connectors":{}}`), 0o600))
	s.wantLines(1, restore, "format version 2")
}

// The commands of docs/weida/cluster-api.md work, and creating twice succeeds.
func TestClusterAPIPage(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("curl is missing")
	}
	t.Parallel()
	s := idleSite(t)
	dir := t.TempDir()
	weidatest.Succeed(t, os.Symlink(weidatest.Binary(t), filepath.Join(dir, "weida")))
	weidatest.Succeed(t, os.Mkdir(filepath.Join(dir, "n1"), 0o700))
	weidatest.Succeed(t, os.Symlink(s.nodes[0].Admin(), filepath.Join(dir, "n1", "admin.sock")))
	for _, heading := range []string{
		"With the command", "With the command", "Create or update", "Create or update", "With the API",
	} {
		script := markdown.Read(t, "../../../../docs/weida/cluster-api.md").Section(heading).Code("shell")[0]
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", heading, err, out)
		}
	}
	launchtest.Until(t, "the change to take effect", func() bool {
		var all []cluster.Resource
		s.get("/api/v1/resources", &all)
		jobs, orders := all[1], all[2]
		changedOnce := orders.Queue.Generation == 2 && orders.Queue.Spec.MaxAttempts == 8
		return changedOnce && jobs.Ready() && jobs.Status.ObservedGeneration == 2 && jobs.Queue.Spec.RetryDelay == "5s"
	})
}
