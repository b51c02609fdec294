package broker

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

// Dead letters go back in order, a purge needs a confirmation, and both survive a kill.
func TestOperatorRepairsQueues(t *testing.T) {
	dir, file := weidatest.BrokerDir(t,
		"[[queue]]\npath = \"/q\"\nmax_attempts = 1\ndead_letter = \"/dead\"\n[[queue]]\npath = \"/dead\"\n")
	queue := func(args ...string) weidatest.Result {
		return weidatest.Run(t, nil, append([]string{"queue"}, append(args, "--admin", filepath.Join(dir, "a"))...)...)
	}
	p, urls := weidatest.Broker(t, file, 2)
	for _, body := range []string{"a", "b", "c"} {
		weidatest.Run(t, nil, "request", urls[1], "--data", body).Want(t, 0, "\n", "")
	}
	queue("requeue", "/q").Want(t, 2, "", "--to")
	queue("requeue", "/dead", "--to", "/none").Want(t, 1, "", `no queue "/none"`)
	queue("requeue", "/dead", "--to", "/dead").Want(t, 1, "", "another queue")
	queue("requeue", "/dead", "--limit", "2").Want(t, 0, "2 moved to /q, 1 left in /dead\n", "")
	queue("purge", "/q").Want(t, 2, "", "would delete 2 messages")
	queue("purge", "/dead").Want(t, 2, "", "would delete 1 message")
	queue("purge", "/dead", "--yes").Want(t, 0, "1 deleted, 0 left in /dead\n", "")
	p.Kill()
	p, urls = weidatest.Broker(t, file, 2)
	queue("peek", "/q", "--raw").Want(t, 0, "ab", "")
	queue("peek", "/dead", "--raw").Want(t, 0, "", "")
	for url, want := range map[string]string{urls[0]: `there is no queue "/qq"`, urls[2]: "no such queue"} {
		if r := weidatest.Run(t, nil, "sub", "--queue", url+"q"); r.Code == 0 || !strings.Contains(r.Err, want) {
			t.Errorf("a consumer of a mistyped queue got %+v", r)
		}
	}
	p.MustStop()
}
