package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// Dead letters go back in order, a purge needs a confirmation, and both survive a kill.
func TestOperatorRepairsQueues(t *testing.T) {
	dir, file := brokerDir(t,
		"[[queue]]\npath = \"/q\"\nmax_attempts = 1\ndead_letter = \"/dead\"\n[[queue]]\npath = \"/dead\"\n")
	queue := func(args ...string) result {
		return run(t, nil, append([]string{"queue"}, append(args, "--admin", filepath.Join(dir, "a"))...)...)
	}
	p, urls := broker(t, file, 2)
	for _, body := range []string{"a", "b", "c"} {
		run(t, nil, "request", urls[1], "--data", body).want(t, 0, "\n", "")
	}
	queue("requeue", "/q").want(t, 2, "", "--to")
	queue("requeue", "/dead", "--to", "/none").want(t, 1, "", `no queue "/none"`)
	queue("requeue", "/dead", "--to", "/dead").want(t, 1, "", "another queue")
	queue("requeue", "/dead", "--limit", "2").want(t, 0, "2 moved to /q, 1 left in /dead\n", "")
	queue("purge", "/q").want(t, 2, "", "would delete 2 messages")
	queue("purge", "/dead", "--yes").want(t, 0, "1 deleted, 0 left in /dead\n", "")
	p.Kill()
	p, urls = broker(t, file, 2)
	queue("peek", "/q", "--raw").want(t, 0, "ab", "")
	queue("peek", "/dead", "--raw").want(t, 0, "", "")
	for url, want := range map[string]string{urls[0]: `there is no queue "/qq"`, urls[2]: "no such queue"} {
		if r := run(t, nil, "sub", "--queue", url+"q"); r.code == 0 || !strings.Contains(r.err, want) {
			t.Errorf("a consumer of a mistyped queue got %+v", r)
		}
	}
	p.mustStop()
}
