package cli

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
)

// receiverAt returns an address, and a function that starts a receiver there after register has
// added its endpoint.
func receiverAt(t *testing.T) (string, func(register func(*weida.Listener) error) *weida.Runtime) {
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	host := testaddr.Reserve(t)
	start := func(register func(*weida.Listener) error) *weida.Runtime {
		rt, err := weida.NewRuntime(weida.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { rt.Shutdown() })
		l := rt.Listener()
		if err := register(l); err != nil {
			t.Fatal(err)
		}
		if _, err := l.BindQUIC(host, weida.ServerTLS{Identity: id}); err != nil {
			t.Fatal(err)
		}
		return rt
	}
	return fmt.Sprintf("weida://%v@%v/p", id.Fingerprint(), host), start
}

func TestSendTellsRefusalFromSilence(t *testing.T) {
	for name, tt := range map[string]struct {
		refuse  bool
		flags   string
		status  int
		summary string
	}{
		"refused":     {true, "--linger=1m", 1, "2 of 2 messages arrived, 0 were accepted\n"},
		"refused raw": {true, "--linger=1m --framing=raw", 1, "1 of 1 messages arrived, 0 were accepted\n"},
		"silent":      {false, "--linger=1ms", 0, "did not report whether"},
	} {
		t.Run(name, func(t *testing.T) {
			address, start := receiverAt(t)
			var puller *weida.Puller
			start(func(l *weida.Listener) (err error) {
				puller, err = l.Puller("/p")
				return err
			})
			go func() {
				for {
					in, err := puller.Recv(t.Context())
					if err != nil {
						return
					}
					if _, err := in.Collect(100); err == nil && tt.refuse {
						in.Reporter().Finish()
					}
				}
			}()
			var log strings.Builder
			args := append([]string{"send", "--anonymous", address}, strings.Fields(tt.flags)...)
			status := Main(args, strings.NewReader("a\nb\n"), io.Discard, &log)
			if status != tt.status || !strings.Contains(log.String(), tt.summary) {
				t.Errorf("got status %d and %q, want %d and %q", status, &log, tt.status, tt.summary)
			}
		})
	}
}

func TestSendResendsAfterPartialReplyOnlyWithRepeat(t *testing.T) {
	for flag, want := range map[string]struct{ status, resent int }{
		"--repeat=false": {1, 0},
		"--repeat=true":  {0, 1},
	} {
		t.Run(flag, func(t *testing.T) {
			address, start := receiverAt(t)
			var replier *weida.Replier
			register := func(l *weida.Listener) (err error) {
				replier, err = l.Replier("/p")
				return err
			}
			first := start(register)
			status := make(chan int, 1)
			go func() {
				args := []string{"send", "--anonymous", "--confirm", flag, address}
				status <- Main(args, strings.NewReader("a\n"), io.Discard, io.Discard)
			}()
			request, err := replier.Accept(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := request.Body().Collect(100); err != nil {
				t.Fatal(err)
			}
			reply, err := request.Reply(t.Context(), weida.Meta{})
			if err != nil {
				t.Fatal(err)
			}
			// This exceeds the stream's window, so it returns only once the sender is reading the body.
			if _, err := reply.Write(make([]byte, 20<<20)); err != nil {
				t.Fatal(err)
			}
			first.Shutdown()

			start(register)
			var resent atomic.Int32
			go func() {
				if request, err := replier.Accept(t.Context()); err == nil {
					resent.Add(1)
					_ = request.Respond(t.Context(), weida.Meta{}, nil) // a failure shows in the status
				}
			}()
			if got := <-status; got != want.status || int(resent.Load()) != want.resent {
				t.Errorf("got status %d and %d resends, want %+v", got, resent.Load(), want)
			}
		})
	}
}
