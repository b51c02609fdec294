package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida/transport/transporttest"
)

// binary returns the weida under test: $WEIDA_BINARY, or one built with the tags of the test.
func binary(t *testing.T) string {
	t.Helper()
	if path := os.Getenv("WEIDA_BINARY"); path != "" {
		return path
	}
	return launchtest.Build(t, "cmd/weida", "-tags="+buildTags)
}

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "weida-test-")
	if err == nil {
		// All commands share one identity unless a test overrides it.
		err = os.Setenv("WEIDA_IDENTITY", filepath.Join(dir, "identity"))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// testTimeout is far longer than any step should take.
const testTimeout = launch.Timeout

// result is the output and exit status of a command.
type result struct {
	out, err string
	code     int
}

// run runs a command to completion.
func run(t *testing.T, in io.Reader, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary(t), args...)
	var out, errOut bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in, &out, &errOut
	return result{code: code(t, cmd.Run()), out: out.String(), err: errOut.String()}
}

// code returns the exit status. It fails the test if the process did not exit normally.
func code(t *testing.T, err error) int {
	t.Helper()
	if err == nil {
		return 0
	}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || !exit.Exited() {
		t.Fatalf("the process did not exit normally: %v", err)
	}
	return exit.ExitCode()
}

// want checks the exit status, stdout, and a substring of stderr.
func (r result) want(t *testing.T, code int, out, errPart string) {
	t.Helper()
	if r.code != code || r.out != out || !strings.Contains(r.err, errPart) {
		t.Errorf("got status %d, output %.200q, error %.500q\nwant %d, %.200q, %q", r.code, r.out, r.err, code, out,
			errPart)
	}
}

// process is a running command.
type process struct {
	*launchtest.Process
	t *testing.T
}

func contains(part string) func(string) bool {
	return func(s string) bool { return strings.Contains(s, part) }
}

// start starts a command, which is killed at the end of the test.
func start(t *testing.T, in io.Reader, out io.Writer, args ...string) *process {
	t.Helper()
	return startCommand(t, in, out, exec.Command(binary(t), args...))
}

func startCommand(t *testing.T, in io.Reader, out io.Writer, cmd *exec.Cmd) *process {
	t.Helper()
	cmd.Stdin, cmd.Stdout = in, out
	return &process{launchtest.Start(t, cmd), t}
}

// inputPipe returns a pipe for a command's standard input.
func inputPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.Close()
		_ = w.Close() // may be closed already
	})
	return r, w
}

// serve starts `weida serve` and returns the address that it prints.
func serve(t *testing.T, in io.Reader, args ...string) (*process, string) {
	t.Helper()
	p := start(t, in, nil, append([]string{"serve"}, args...)...)
	line := p.AwaitLine(p.Log, "serving ")
	if pipe, ok := strings.CutPrefix(line, "weida+pipe://"); ok {
		name, _, _ := strings.Cut(pipe, "/")
		transporttest.TouchPipe(name)
	}
	return p, line
}

// wait waits for the process to exit.
func (p *process) wait() result {
	p.t.Helper()
	p.AwaitExit()
	return result{code: code(p.t, p.Wait()), out: p.Out.String(), err: p.Log.String()}
}

// stop sends SIGTERM and waits for the process to exit.
func (p *process) stop() result {
	p.t.Helper()
	p.Signal(syscall.SIGTERM)
	return p.wait()
}

// listenAddrs returns a listen address for each transport.
func listenAddrs(t *testing.T) map[string]string {
	if runtime.GOOS == "windows" {
		return map[string]string{
			"quic": "weida://127.0.0.1:0/p", "pipe": fmt.Sprintf("weida+pipe://weida-%d-%s/p", os.Getpid(), t.Name()),
		}
	}
	return map[string]string{"quic": "weida://127.0.0.1:0/p", "web": "web://127.0.0.1:0/p", "unix": unixAddr(t)}
}

func unixAddr(t *testing.T) string {
	return "weida+unix://" + strings.ReplaceAll(filepath.Join(t.TempDir(), "s"), "/", "%2F") + "/p"
}

// binaryMessages returns short, empty and long messages that cover every byte not in except.
func binaryMessages(except string) []string {
	var every strings.Builder
	for b := range 256 {
		if strings.IndexByte(except, byte(b)) < 0 {
			every.WriteByte(byte(b))
		}
	}
	long := strings.Repeat(every.String(), 1000)
	return []string{every.String(), "", long, "end"}
}

// framed encodes messages with the named framing.
func framed(name string, messages []string) string {
	var b strings.Builder
	for _, m := range messages {
		switch name {
		case "line":
			b.WriteString(m + "\n")
		case "nul":
			b.WriteString(m + "\x00")
		case "length":
			b.Write([]byte{byte(len(m) >> 24), byte(len(m) >> 16), byte(len(m) >> 8), byte(len(m))})
			b.WriteString(m)
		default:
			b.WriteString(m)
		}
	}
	return b.String()
}

// Every framing carries all bytes except its delimiter between processes, over each transport, with
// and without replies.
func TestPipelines(t *testing.T) {
	for carrier, listenAddr := range listenAddrs(t) {
		for _, tt := range []struct{ framing, except string }{
			{"line", "\n"},
			{"nul", "\x00"},
			{"length", ""},
			{"raw", ""},
		} {
			for _, confirm := range []string{"--confirm=false", "--confirm"} {
				t.Run(carrier+" "+tt.framing+" "+confirm, func(t *testing.T) {
					in := framed(tt.framing, binaryMessages(tt.except))
					sink, address := serve(t, nil, "--sink", "--framing", tt.framing, confirm, listenAddr)
					sent := run(t, strings.NewReader(in), "send", "--framing", tt.framing, confirm, address)
					n := 4
					if tt.framing == "raw" {
						n = 1
					}
					sent.want(t, 0, "", fmt.Sprintf("%d of %d messages arrived", n, n))
					sink.stop().want(t, 0, in, fmt.Sprintf("%d messages written", n))
				})
			}
			t.Run(carrier+" "+tt.framing+" request", func(t *testing.T) {
				in := framed(tt.framing, binaryMessages(tt.except))
				echo, address := serve(t, nil, "--echo", listenAddr)
				run(t, strings.NewReader(in), "request", "--framing", tt.framing, address).want(t, 0, in, "")
				echo.stop().want(t, 0, "", "")
			})
		}
	}
}

// A thousand lines stay in order, and the sink exits after --count messages.
func TestOrderAndCount(t *testing.T) {
	var b strings.Builder
	for i := range 1000 {
		fmt.Fprintln(&b, i)
	}
	for carrier, listenAddr := range listenAddrs(t) {
		t.Run(carrier, func(t *testing.T) {
			sink, address := serve(t, nil, "--sink", "--count", "1000", listenAddr)
			run(t, strings.NewReader(b.String()), "send", address).want(t, 0, "",
				"1000 of 1000 messages arrived, 1000 were accepted")
			sink.wait().want(t, 0, b.String(), "1000 messages written\n")
		})
	}
}

func TestPublishing(t *testing.T) {
	for carrier, listenAddr := range listenAddrs(t) {
		t.Run(carrier, func(t *testing.T) {
			r, w := inputPipe(t)
			pub, address := serve(t, r, "--pub", "--topics", "--subscribers", "2", listenAddr)
			all := start(t, nil, nil, "sub", address, "--topics", "--count", "3")
			// Either filter matches both messages, because the publisher starts as soon as it has
			// one filter from each subscriber.
			some := start(t, nil, nil, "sub", address, "--filter", "eur.*", "--filter", "eur.#", "--json",
				"--count", "2")
			for _, line := range []string{"eur.spot\t1", "chf\t2", "eur.cash\ta\tb"} {
				fmt.Fprintln(w, line) // publishing waits for both subscribers
			}
			got := all.wait()
			// There is no ordering across topics.
			for _, line := range []string{"eur.spot\t1\n", "chf\t2\n", "eur.cash\ta\tb\n"} {
				if got.code != 0 || !strings.Contains(got.out, line) {
					t.Errorf("got %+v, want %q in it", got, line)
				}
			}
			if got := some.wait(); got.code != 0 || strings.Count(got.out, "\n") != 2 ||
				!strings.Contains(got.out, `"topic":"eur.spot"`) || !strings.Contains(got.out, `"payload":"YQli"`) {
				t.Errorf("got %+v", got)
			}
			w.Close()
			pub.wait().want(t, 0, "", "3 messages published, 5 copies queued, 0 dropped")
		})
	}
}

// A connection fails if the server's key does not match the pin or the client's key is not allowed.
// The error names the untrusted server.
func TestTrust(t *testing.T) {
	id := t.TempDir()
	own := run(t, nil, "identity", "--identity", id)
	fingerprint := strings.TrimSpace(own.out)
	if again := run(t, nil, "identity", "--identity", id, "--json"); own.code != 0 ||
		!strings.Contains(again.out, `"`+fingerprint+`"`) {
		t.Errorf("got %+v, then %+v", own, again)
	}
	sink, address := serve(t, nil, "--sink", "--allow", fingerprint, "weida://127.0.0.1:0/p")
	_, authority, _ := strings.Cut(address, "@")
	server, _, _ := strings.Cut(strings.TrimPrefix(address, "weida://"), "@")
	hello := func() io.Reader { return strings.NewReader("hello\n") }
	run(t, hello(), "send", "--identity", id, address).want(t, 0, "", "1 of 1")
	run(t, hello(), "send", "--identity", id, "--trust", server, "weida://"+authority).want(t, 0, "", "1 of 1")
	run(t, hello(), "send", address).want(t, 1, "", "weida: ")
	run(t, hello(), "send", "--anonymous", address).want(t, 1, "", "weida: ")
	wrong := strings.Repeat("0", 64)
	run(t, hello(), "send", "--identity", id, "weida://sha256:"+wrong+"@"+authority).want(t, 1, "",
		"untrusted peer "+server)
	run(t, hello(), "send", "--identity", id, "--trust", "sha256:"+wrong, "weida://"+authority).want(t, 1, "",
		"untrusted peer "+server)
	run(t, hello(), "send", "--identity", id, "weida://"+authority).want(t, 2, "", "no trusted peers")
	sink.stop().want(t, 0, "hello\nhello\n", "2 messages written")
}

func TestMisuse(t *testing.T) {
	unix := unixAddr(t)
	for name, args := range map[string][]string{
		"unknown command":           {"bogus"},
		"no such flag":              {"send", "--bogus", unix},
		"no address":                {"send"},
		"two addresses":             {"request", unix, unix},
		"unknown scheme":            {"send", "http://x/y"},
		"an address without a port": {"send", "weida://host/y"},
		"in-process, to dial":       {"send", "weida+inproc://bus/p"},
		"in-process, to bind":       {"serve", "--sink", "weida+inproc://bus/p"},
		"a pin in an address to bind": {
			"serve", "--sink",
			"weida://sha256:" + strings.Repeat("0", 64) + "@127.0.0.1:0/p",
		},
		"invalid path":            {"serve", "--sink", "weida://127.0.0.1:0/\x01"},
		"nothing to serve":        {"serve", unix},
		"two things to serve":     {"serve", "--sink", "--echo", unix},
		"flag for another mode":   {"serve", "--echo", "--count", "1", unix},
		"an unknown framing":      {"serve", "--sink", "--framing", "lines", unix},
		"a negative count":        {"sub", "--count", "-1", unix},
		"invalid filter":          {"sub", "--filter", "a*b", unix},
		"invalid fingerprint":     {"send", "--trust", "sha256:0", "weida://127.0.0.1:1/p"},
		"missing CA file":         {"send", "--trust-ca", "/nowhere", "weida://127.0.0.1:1/p"},
		"repeat without confirm":  {"send", "--repeat", unix},
		"one topic and many":      {"send", "--topic", "a", "--topics", unix},
		"topics with raw framing": {"send", "--framing", "raw", "--topics", unix},
		"zero max-bytes":          {"send", "--max-bytes", "0", unix},
	} {
		t.Run(name, func(t *testing.T) { run(t, nil, args...).want(t, 2, "", "weida: ") })
	}
	for _, scheme := range []string{"send", "serve --sink"} {
		args := append(strings.Fields(scheme), "weida+inproc://bus/p")
		run(t, nil, args...).want(t, 2, "", "weida+inproc cannot reach other processes")
	}
	run(t, nil, "send", "weida+pipe://name/p").want(t, 1, "", "weida+pipe on ")
	run(t, nil, "serve", "--sink", "weida+pipe://name/p").want(t, 1, "", "weida+pipe on ")
}

// Sending to an unknown path is a definite error whenever the peer can report it.
func TestUnknownPath(t *testing.T) {
	for carrier, listenAddr := range listenAddrs(t) {
		t.Run(carrier, func(t *testing.T) {
			_, address := serve(t, nil, "--echo", listenAddr)
			in := strings.NewReader("x\n")
			run(t, in, "request", address+"x").want(t, 1, "", "unknown endpoint")
			run(t, strings.NewReader("x\n"), "send", "--confirm", address+"x").want(t, 1, "", "message 1: ")
			// Larger than the flow control window.
			big := bytes.NewReader(bytes.Repeat([]byte{'x'}, 16<<20))
			if got := run(t, big, "send", "--framing", "raw", address+"x"); got.code != 1 {
				t.Errorf("got %+v", got)
			}
		})
	}
}

// With --wait, send succeeds even if the server starts later.
func TestSendWaitsForServer(t *testing.T) {
	listenAddr := unixAddr(t)
	run(t, strings.NewReader("x\n"), "send", listenAddr).want(t, 1, "", "weida: connect ")
	send := start(t, strings.NewReader("early\n"), nil, "send", "--wait", "1m", listenAddr)
	sink, _ := serve(t, nil, "--sink", listenAddr)
	send.wait().want(t, 0, "", "1 of 1")
	sink.stop().want(t, 0, "early\n", "")
}

// send waits for a server that restarts with the same key, and then continues.
func TestSendReconnects(t *testing.T) {
	address := testaddr.Reserve(t)
	for carrier, listenAddr := range map[string]string{
		"quic": "weida://" + address + "/p",
		"unix": unixAddr(t),
	} {
		t.Run(carrier, func(t *testing.T) {
			r, w := inputPipe(t)
			sink, address := serve(t, nil, "--sink", "--confirm", listenAddr)
			send := start(t, r, nil, "send", "--confirm", "--repeat", "--timeout", "2m", address)
			fmt.Fprintln(w, "before")
			sink.AwaitText(sink.Out, contains("before\n"))
			sink.stop().want(t, 0, "before\n", "")
			fmt.Fprintln(w, "meanwhile")
			again, _ := serve(t, nil, "--sink", "--confirm", listenAddr)
			again.AwaitText(again.Out, contains("meanwhile\n"))
			fmt.Fprintln(w, "after")
			w.Close()
			send.wait().want(t, 0, "", "3 of 3 messages arrived")
			again.stop().want(t, 0, "meanwhile\nafter\n", "")
			if stderr := send.Log.String(); !strings.Contains(stderr, "reconnecting") ||
				!strings.Contains(stderr, "reconnected") {
				t.Errorf("the reconnect was not logged: %s", stderr)
			}
		})
	}
}

// send survives a killed sink. Only in-flight messages can be lost, and it reports them.
func TestSendSurvivesKilledSink(t *testing.T) {
	for carrier, listenAddr := range map[string]string{
		"quic": "weida://" + testaddr.Reserve(t) + "/p",
		"unix": unixAddr(t),
	} {
		t.Run(carrier, func(t *testing.T) {
			r, w := inputPipe(t)
			sink, address := serve(t, nil, "--sink", listenAddr)
			send := start(t, r, nil, "send", address)
			fmt.Fprintln(w, "before")
			sink.AwaitText(sink.Out, contains("before\n"))
			sink.Kill()
			fmt.Fprintln(w, "meanwhile") // either lost with the link or sent on the next one
			again, _ := serve(t, nil, "--sink", listenAddr)
			send.AwaitText(send.Log, contains("reconnected"))
			fmt.Fprintln(w, "after")
			again.AwaitText(again.Out, contains("after\n"))
			w.Close()
			got := send.wait()
			if all := strings.Contains(got.err, "3 of 3 messages arrived, 3 were accepted"); all != (got.code == 0) {
				t.Errorf("got status %d, error %s", got.code, got.err)
			}
			if sum := again.stop(); !strings.HasSuffix(sum.out, "after\n") || sum.code != 0 {
				t.Errorf("got %+v", sum)
			}
		})
	}
}

// A client gives up if the server comes back with a different key.
func TestReconnectRejectsChangedKey(t *testing.T) {
	listenAddr := "weida://" + testaddr.Reserve(t) + "/p"
	r, w := inputPipe(t)
	pub, address := serve(t, r, "--pub", "--subscribers", "1", listenAddr)
	sub := start(t, nil, nil, "sub", address)
	fmt.Fprintln(w, "x")
	sub.AwaitText(sub.Out, contains("x\n"))
	pub.stop().want(t, 0, "", "1 messages published")
	serve(t, nil, "--echo", "--identity", t.TempDir(), listenAddr)
	sub.wait().want(t, 1, "x\n", "gave up")
}

// A signal shuts each command down cleanly.
func TestSignals(t *testing.T) {
	listenAddr := unixAddr(t)
	socket := strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(listenAddr, "weida+unix://"), "/p"), "%2F", "/")
	sink, address := serve(t, nil, "--sink", listenAddr)
	r, w := inputPipe(t)
	send := start(t, r, nil, "send", address)
	fmt.Fprintln(w, "taken")
	fmt.Fprint(w, "not whole")
	sink.AwaitText(sink.Out, contains("taken\n"))
	send.stop().want(t, 1, "", "interrupted before the end of the input")
	sink.stop().want(t, 0, "taken\n", "1 messages written")
	if _, err := os.Lstat(socket); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket is still there: %v", err)
	}

	// An interrupted stream never looks complete.
	sink, _ = serve(t, nil, "--sink", "--framing", "raw", "--count", "1", listenAddr)
	r, w = inputPipe(t)
	send = start(t, r, nil, "send", "--framing", "raw", address)
	fmt.Fprint(w, "a part")
	sink.AwaitText(sink.Out, contains("a part"))
	send.stop().want(t, 1, "", "interrupted")
	sink.wait().want(t, 1, "a part", "incomplete")

	echo, _ := serve(t, nil, "--echo", listenAddr)
	r, w = inputPipe(t)
	request := start(t, r, nil, "request", address)
	fmt.Fprintln(w, "one")
	request.AwaitText(request.Out, contains("one\n"))
	request.stop().want(t, 1, "one\n", "interrupted")
	echo.stop().want(t, 0, "", "")

	r, w = inputPipe(t)
	pub, _ := serve(t, r, "--pub", "--subscribers", "1", listenAddr)
	sub := start(t, nil, nil, "sub", address)
	fmt.Fprintln(w, "news")
	sub.AwaitText(sub.Out, contains("news\n"))
	sub.stop().want(t, 0, "news\n", "1 messages written")
	pub.stop().want(t, 0, "", "1 messages published, 1 copies queued")
}

// A closed stdout shuts the command down cleanly, and unwritten messages are not confirmed.
func TestClosedStdout(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	listenAddr := unixAddr(t)
	sink := start(t, nil, write, "serve", "--sink", "--confirm", listenAddr)
	write.Close()
	sink.AwaitText(sink.Log, contains("serving "))
	r, w := inputPipe(t)
	send := start(t, r, nil, "send", "--confirm", listenAddr)
	fmt.Fprintln(w, "one")
	line, err := bufio.NewReader(read).ReadString('\n')
	if line != "one\n" || err != nil {
		t.Errorf("got %q, %v", line, err)
	}
	read.Close()
	fmt.Fprintln(w, "two")
	sink.wait().want(t, 1, "", "standard output: write")
	send.wait().want(t, 1, "", "message 2: ")
}

// A message that is too long for the sink is skipped, not truncated.
func TestTooLong(t *testing.T) {
	listenAddr := unixAddr(t)
	sink, address := serve(t, nil, "--sink", "--confirm", "--max-bytes", "5", listenAddr)
	run(t, strings.NewReader("12345\n123456\n"), "send", "--confirm", address).want(t, 1, "", "message 2: ")
	run(t, strings.NewReader("123456\n"), "send", "--max-bytes", "5", address).want(t, 1, "",
		"standard input: the message is too long")
	sink.stop().want(t, 0, "12345\n", "1 messages written, 1 incomplete")
}

// A message that contains the delimiter triggers a warning.
func TestWarnsAboutEmbeddedDelimiter(t *testing.T) {
	_, address := serve(t, nil, "--echo", unixAddr(t))
	run(t, strings.NewReader("a\nb\x00"), "request", "--framing", "nul", address).want(t, 0, "a\nb\x00", "")
	// A timeout of 0 means no limit.
	run(t, nil, "request", "--data", "a", "--timeout", "0", address).want(t, 0, "a\n", "")
	run(t, nil, "request", "--data", "a\nb", address).want(t, 0, "a\nb\n", "use --framing length")
}

func TestJSON(t *testing.T) {
	_, address := serve(t, nil, "--echo", unixAddr(t))
	if got := run(t, nil, "request", "--data", "hi", "--json", "--content-type", "text/plain",
		address); got.code != 0 ||
		!strings.Contains(got.out, `"content_type":"text/plain","peer":"uid `) ||
		!strings.HasSuffix(got.out, `"payload":"aGk="}`+"\n") {
		t.Errorf("got %+v", got)
	}
	if got := run(t, nil, "version", "--json"); got.code != 0 || !strings.Contains(got.out, `"wire":0`) {
		t.Errorf("got %+v", got)
	}
	if got := run(t, nil, "version"); got.code != 0 || !strings.HasPrefix(got.out, "weida ") {
		t.Errorf("got %+v", got)
	}
}

// Every command's help includes an example.
func TestHelp(t *testing.T) {
	run(t, nil).want(t, 0, run(t, nil, "--help").out, "")
	for _, name := range []string{"serve", "send", "request", "sub", "identity", "version"} {
		got := run(t, nil, name, "--help")
		if got.code != 0 || !strings.Contains(got.out, "Examples:\n") ||
			!strings.Contains(got.out, "  weida "+name) && !strings.Contains(got.out, "| weida "+name) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
