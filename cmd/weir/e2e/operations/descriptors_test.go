package operations

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
)

// withFileLimit returns sh arguments that run weir with the given open file limit.
func withFileLimit(t *testing.T, dir string, files int) []string {
	return []string{
		"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, files),
		weirtest.Binary(t), "run", "--data-dir", dir, "--admin", "127.0.0.1:0",
	}
}

// A local user who opens as many connections as possible to the page and the admin socket locks out
// neither producers nor other readers.
func TestHeldConnectionsDoNotBlockOthers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	const files, each = 500, 260 // more connections in total than weir has descriptors
	p := weirtest.StartCommand(t, dir, "sh", withFileLimit(t, dir, files)...)
	addr := weirtest.PageOf(p)
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	var wg, first sync.WaitGroup
	defer wg.Wait()
	defer stop()
	hold := func(network, address string) { // keeps one connection open, redialing when weir closes it
		arrived := sync.OnceFunc(first.Done)
		defer arrived()
		for ctx.Err() == nil {
			c, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				continue // the listen backlog is full
			}
			arrived()
			end := context.AfterFunc(ctx, func() { _ = c.Close() })
			_, _ = c.Read(make([]byte, 1))
			end()
			_ = c.Close()
		}
	}
	for range each {
		first.Add(2)
		wg.Go(func() { hold("tcp", addr) })
		wg.Go(func() { hold("unix", filepath.Join(dir, "admin.sock")) })
	}
	first.Wait()
	for i := range 50 {
		c := weir.New(weir.Options{Path: filepath.Join(dir, "weir.sock")})
		err := c.Push(ctx, weir.Durable, fmt.Appendf(nil, "record %d", i))
		c.Close()
		if err != nil {
			t.Fatalf("push %d: %v\n%s", i, err, p.Log)
		}
	}
	if strings.Contains(p.Log.String(), "cannot accept a connection") {
		t.Errorf("producers had to wait for descriptors:\n%.1000s", p.Log)
	}
	stop()
	wg.Wait()
	resp, err := http.Get("http://" + addr + "/healthz")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "alive\n" {
		t.Errorf("the page answers %q, %v", body, err)
	}
}

// With a low file limit, producers get the remaining descriptors and weir logs a warning. If none
// remain, weir does not start.
func TestLowFileLimitIsReported(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	p := weirtest.StartCommand(t, dir, "sh", withFileLimit(t, dir, 500)...)
	if want := "limit=500 needed=1408 max_connections=116"; !strings.Contains(p.Log.String(), want) {
		t.Errorf("no %q in the log:\n%s", want, p.Log)
	}
	p.Stop()
	out, err := exec.CommandContext(t.Context(), "sh", withFileLimit(t, dir, 200)...).CombinedOutput()
	if err == nil ||
		!strings.Contains(string(out), "the open file limit is 200, but weir needs 384 plus one per producer") {
		t.Errorf("with 200 files: %v\n%s", err, out)
	}
}
