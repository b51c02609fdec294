package zeromq

import (
	"bytes"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida/connectors/socket"
)

const (
	greetingBytes = 64
	flagCommand   = 4
)

// script is a connection whose peer has sent everything already.
type script struct {
	net.Conn
	in  io.Reader
	out bytes.Buffer
}

func (s *script) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s *script) Write(p []byte) (int, error) { return s.out.Write(p) }
func (s *script) SetDeadline(time.Time) error { return nil }

func command(body string) string { return string([]byte{flagCommand, byte(len(body))}) + body }

// hello returns the handshake of a socket of a type.
func hello(kind string) string {
	greeting := "\xff\x00\x00\x00\x00\x00\x00\x00\x00\x7f\x03\x01NULL"
	return greeting + strings.Repeat("\x00", greetingBytes-len(greeting)) +
		command("\x05READY\x0bSocket-Type\x00\x00\x00"+string([]byte{byte(len(kind))})+kind)
}

// readAll returns each message as topic:body or as "unfit", until the connection fails.
func readAll(input string, o Options) (got []string, out string, err error) {
	conn := &script{in: strings.NewReader(input)}
	c, err := Greet(conn, o)
	if err != nil {
		return nil, "", err // the greeting may still be being written
	}
	for err == nil {
		m, e := c.Read()
		if errors.Is(e, socket.ErrUnfit) {
			got = append(got, "unfit")
		} else if err = e; err == nil {
			got = append(got, m.Topic+":"+string(m.Body))
		}
	}
	return got, conn.out.String(), err
}

func TestUnfitMessagesAreSkipped(t *testing.T) {
	const huge = "\x02\x00\x00\x00\x00\x00\x01\x00\x00"
	input := hello("PUSH") + "\x01\x01t\x00\x02ok" + "\x00\x03one" + "\x01\x01t\x00\x05large" +
		"\x01\x00" + huge + strings.Repeat("x", 1<<16) + strings.Repeat("\x01\x00", 100) + "\x00\x00" +
		"\x01\x01\xff\x00\x00" + command("\x04PING\x00\x00") + "\x01\x00\x00\x04last" +
		"\x02\x3f\xff\xff\xff\xff\xff\xff\xffnever ends"
	got, out, err := readAll(input, Options{Type: "PULL", TopicFrame: true, MaxBytes: 4})
	want := []string{"t:ok", "unfit", "unfit", "unfit", "unfit", "unfit", ":last"}
	if !slices.Equal(got, want) || !errors.Is(err, io.ErrUnexpectedEOF) || !strings.HasSuffix(out, "PONG") {
		t.Errorf("got %q, %v and sent %q, want %q, an unexpected EOF and a PONG", got, err, out, want)
	}
}

func FuzzNoInputPanicsOrPassesTheLimit(f *testing.F) {
	for _, input := range []string{
		hello("REQ") + "\x01\x00\x00\x01x", hello("REQ") + "\x00\x00", hello("WHAT"), hello("PUB"), "GET / HTTP/1.1",
		hello("")[:greetingBytes] + command("\x05READY\x7f"), hello("REQ") + command(""),
		hello("REQ") + command("\x7fPING"), hello("")[:greetingBytes] + "\x06\x3f\xff\xff\xff\xff\xff\xff\xff",
	} {
		f.Add(input)
	}
	f.Fuzz(func(t *testing.T, input string) {
		got, _, _ := readAll(input, Options{Type: "REP", MaxBytes: 4})
		if slices.ContainsFunc(got, func(m string) bool { return len(m) > len(":four") }) {
			t.Errorf("got %q", got)
		}
	})
}
