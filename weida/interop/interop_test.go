// Package interop tests weida against a third-party implementation of its protocol, the Rust crates weida
// and weida-broker, through the program in rust/. Each language acts as both server and client, over QUIC and
// Unix sockets. Rust against Rust shows what to expect from the crates, and Go against Go validates the checks.
//
// server_test.go has the endpoints that each server offers, and checks_test.go what each client does with them,
// and which checks are skipped. The tests need cargo, and build the crates once, in the user's cache directory.
package interop

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
)

func must[T any](v T, err error) func(t testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		check(t, err)
		return v
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// buildPeer builds the Rust program and returns its path. Build output is kept in the user's cache
// directory.
func buildPeer(t *testing.T) string {
	testtier.Full(t)
	cargo, err := exec.LookPath("cargo")
	launchtest.Missing(t, err)
	target := filepath.Join(must(os.UserCacheDir())(t), "weir", "interop")
	if set := os.Getenv("CARGO_TARGET_DIR"); set != "" {
		target = set
	}
	// Build from a copy to keep cargo's lock file out of the repository.
	source := t.TempDir()
	check(t, os.CopyFS(source, os.DirFS("rust")))
	build := exec.CommandContext(t.Context(), cargo, "build", "--quiet", "--target-dir", target)
	build.Dir = source
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("cargo build: %v\n%s", err, out)
	}
	return filepath.Join(target, "debug", "interop")
}

// startRust runs the Rust server until the test ends, and returns its addresses.
func startRust(t *testing.T, program string, client weida.Fingerprint) map[string]string {
	cmd := exec.Command(program, "serve", socketDir(t), client.String())
	cmd.Stderr = os.Stderr
	stdin := must(cmd.StdinPipe())(t)
	p := launchtest.Start(t, cmd)
	t.Cleanup(func() {
		check(t, stdin.Close())
		check(t, p.Wait())
	})
	at := map[string]string{}
	out := p.AwaitText(p.Out, func(s string) bool { return strings.Contains(s, "\nready\n") })
	for line := range strings.Lines(out) {
		if name, address, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			at[name] = address
		}
	}
	return at
}

// checkFromRust runs the Rust checks and reports each as a subtest. rustServer means that the
// server is also Rust, so a failure is not ours.
func checkFromRust(t *testing.T, program string, rustServer bool, names []string, at map[string]string) {
	args := []string{"check"}
	for k, v := range at {
		args = append(args, k+"="+v)
	}
	out, err := exec.CommandContext(t.Context(), program, append(args, names...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	results := map[string]string{}
	for line := range strings.Lines(string(out)) {
		status, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		name, why, _ := strings.Cut(rest, ": ")
		if status == "ok" {
			why = "ok"
		}
		results[name] = why
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			switch {
			case results[name] == "ok":
			case rustServer:
				t.Skipf("the crates fail against themselves: %s", results[name])
			default:
				t.Errorf("got %q, want ok", results[name])
			}
		})
	}
}

func checkFromGo(t *testing.T, names []string, at map[string]string, client *weida.Identity) {
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), checkTimeout)
			defer cancel()
			rt := must(weida.NewRuntime(weida.Options{}))(t)
			defer func() { check(t, rt.Shutdown()) }()
			goChecks[name](&caller{t: t, ctx: ctx, rt: rt, at: at, client: client})
		})
	}
}

// TestInterop runs each check from each language against each server over each carrier.
func TestInterop(t *testing.T) {
	program := buildPeer(t)
	client := must(weida.GenerateIdentity())(t)
	pem := filepath.Join(t.TempDir(), "client.pem")
	check(t, os.WriteFile(pem, client.PEM(), 0o600))
	servers := map[string]func(t *testing.T) map[string]string{
		"go":   func(t *testing.T) map[string]string { return startGo(t, client.Fingerprint()) },
		"rust": func(t *testing.T) map[string]string { return startRust(t, program, client.Fingerprint()) },
	}
	clients := map[string]func(t *testing.T, server string, names []string, at map[string]string){
		"go": func(t *testing.T, _ string, names []string, at map[string]string) {
			checkFromGo(t, names, at, client)
		},
		"rust": func(t *testing.T, server string, names []string, at map[string]string) {
			checkFromRust(t, program, server == "rust", names, at)
		},
	}
	for server, start := range servers {
		for caller, run := range clients {
			for _, carrier := range []string{"quic", "unix"} {
				title := fmt.Sprintf("%s to %s over %s", caller, server, carrier)
				t.Run(title, func(t *testing.T) {
					names := slices.DeleteFunc(slices.Sorted(maps.Keys(goChecks)), func(name string) bool {
						return slices.Contains(skipped[title], name)
					})
					at := start(t)
					run(t, server, names, map[string]string{
						"base": at[carrier], "ordered": at["ordered-"+carrier], "trusted": at["trusted"],
						"identity": pem, "socket": filepath.Join(socketDir(t), "member"),
						"uid": fmt.Sprint("uid ", os.Getuid()),
					})
				})
			}
		}
	}
}

// Over a Unix socket, the crates' requester makes no system call when it abandons a reply. Their
// replier seems to notice only because it calls every request canceled, which ours must not copy.
// If this test fails with newer crates, try the skipped check abandoned_reply.
func TestTheCratesCancelEveryRequestOverUnix(t *testing.T) {
	program := buildPeer(t)
	client := must(weida.GenerateIdentity())(t).Fingerprint()
	ctx, cancel := context.WithTimeout(t.Context(), checkTimeout)
	defer cancel()
	rt := must(weida.NewRuntime(weida.Options{}))(t)
	defer func() { check(t, rt.Shutdown()) }()
	c := &caller{t: t, ctx: ctx, rt: rt, at: map[string]string{"base": startRust(t, program, client)["unix"]}}
	out, reply, err := c.requester("/wait").Open(ctx, weida.Meta{})
	check(t, err)
	defer reply.Close()
	must(out.Finish())(t)
	events := c.requester("/events")
	c.equal("event", c.ask(events, "/wait"), "asked")
	c.equal("event, although the reply is still awaited", c.ask(events, "/wait"), "canceled")
}
