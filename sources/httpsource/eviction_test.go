package httpsource

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// crowded is a source whose clients speak the protocols themselves.
type crowded struct {
	*rig
	roots *x509.CertPool // nil without TLS
}

// withAndWithoutTLS runs test against a source with the options o.
func withAndWithoutTLS(t *testing.T, o Options, test func(*testing.T, crowded)) {
	t.Run("plain", func(t *testing.T) {
		t.Parallel()
		test(t, crowded{rig: start(t, o)})
	})
	t.Run("tls", func(t *testing.T) {
		t.Parallel()
		o := o
		o.CertFile = filepath.Join(t.TempDir(), "own")
		o.KeyFile = o.CertFile
		roots := x509.NewCertPool()
		roots.AddCert(selfSigned(t, o.CertFile).Leaf)
		test(t, crowded{rig: start(t, o), roots: roots})
	})
}

func (c crowded) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// connect returns a connection whose TLS handshake, if any, begins with the first write.
func (c crowded) connect(protocol string) net.Conn {
	conn, err := net.Dial("tcp", c.src.Addr().String())
	c.must(err)
	c.t.Cleanup(func() { conn.Close() })
	c.must(conn.SetDeadline(time.Now().Add(launch.Timeout)))
	if c.roots == nil {
		return conn
	}
	return tls.Client(conn, &tls.Config{RootCAs: c.roots, ServerName: "127.0.0.1", NextProtos: []string{protocol}})
}

const (
	requestStart = "POST / HTTP/1.1\r\nHost: localhost\r\n"
	requestEnd   = "Content-Length: 1\r\n\r\nx"
)

// isAccepted sends text, which ends a request, and reports whether the response is 200.
func isAccepted(conn net.Conn, text string) bool {
	if _, err := io.WriteString(conn, text); err != nil {
		return false
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return false
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return err == nil && resp.StatusCode == http.StatusOK
}

// postOverHTTP2 opens a connection, and waits for the response to a request on stream 1.
func (c crowded) postOverHTTP2() *http2.Framer {
	conn := c.connect("h2")
	_, err := io.WriteString(conn, http2.ClientPreface)
	c.must(err)
	frames := http2.NewFramer(conn, conn)
	c.must(frames.WriteSettings())
	var head bytes.Buffer
	fields := hpack.NewEncoder(&head)
	header := map[string]string{":method": "POST", ":scheme": "http", ":authority": "localhost", ":path": "/"}
	for name, value := range header {
		c.must(fields.WriteField(hpack.HeaderField{Name: name, Value: value}))
	}
	c.must(frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: head.Bytes(), EndHeaders: true}))
	c.must(frames.WriteData(1, true, []byte("x")))
	for {
		frame, err := frames.ReadFrame()
		c.must(err)
		if h := frame.Header(); h.StreamID == 1 && h.Flags.Has(http2.FlagDataEndStream) {
			return frames
		}
	}
}

func TestAReplacedHTTP2ConnectionGetsGoAway(t *testing.T) {
	withAndWithoutTLS(t, Options{MaxConnections: 1, Timeout: time.Hour}, func(t *testing.T, c crowded) {
		frames := c.postOverHTTP2()
		c.replaceTheIdleConnection()
		for {
			frame, err := frames.ReadFrame()
			if err != nil {
				t.Fatalf("the connection ended without GOAWAY: %v", err)
			}
			if notice, ok := frame.(*http2.GoAwayFrame); ok {
				if notice.ErrCode != http2.ErrCodeNo || notice.LastStreamID != 1 {
					t.Errorf("%v after stream %d, want NO_ERROR after 1", notice.ErrCode, notice.LastStreamID)
				}
				break
			}
		}
		if _, err := frames.ReadFrame(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("after GOAWAY: %v, want the connection closed", err)
		}
	})
}

// replaceTheIdleConnection connects until a request is accepted. The first attempt can come before the source has
// noticed that the other connection is idle.
func (c crowded) replaceTheIdleConnection() {
	c.t.Helper()
	for deadline := time.Now().Add(launch.Timeout); time.Now().Before(deadline); <-time.After(launch.Poll) {
		conn := c.connect("http/1.1")
		if isAccepted(conn, requestStart+requestEnd) {
			return
		}
		conn.Close()
	}
	c.t.Fatal("no new connection was accepted")
}

func (c crowded) isReceiving() bool {
	all := &c.src.conns
	all.mu.Lock()
	defer all.mu.Unlock()
	for conn := range all.counted {
		conn.mu.Lock()
		phase := conn.phase
		conn.mu.Unlock()
		return phase == receiving
	}
	return false
}

func TestAConnectionThatIsSendingAHeaderIsNotReplaced(t *testing.T) {
	for name, earlier := range map[string]int{"first request": 0, "second request": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withAndWithoutTLS(t, Options{MaxConnections: 1, Timeout: time.Hour}, func(t *testing.T, c crowded) {
				slow := c.connect("http/1.1")
				for range earlier {
					if !isAccepted(slow, requestStart+requestEnd) {
						t.Fatal("the first request failed")
					}
				}
				_, err := io.WriteString(slow, requestStart)
				c.must(err)
				launchtest.Until(t, "the source to read the header", c.isReceiving)
				if isAccepted(c.connect("http/1.1"), requestStart+requestEnd) {
					t.Error("a connection over the limit was accepted")
				}
				if !isAccepted(slow, requestEnd) {
					t.Error("the slow request failed")
				}
			})
		})
	}
}

func TestAHeaderThatNeverEndsLosesItsConnection(t *testing.T) {
	withAndWithoutTLS(t, Options{MaxConnections: 1, Timeout: time.Second}, func(t *testing.T, c crowded) {
		stalled := c.connect("http/1.1")
		_, _ = io.WriteString(stalled, requestStart) // on a busy machine, the handshake may time out instead
		if _, err := io.ReadAll(stalled); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the connection is still open")
		}
		c.replaceTheIdleConnection()
	})
}

func TestAConnectionThatHasSentNoRequestIsReplaced(t *testing.T) {
	withAndWithoutTLS(t, Options{MaxConnections: 1, Timeout: time.Hour}, func(t *testing.T, c crowded) {
		quiet := c.connect("http/1.1")
		if secured, ok := quiet.(*tls.Conn); ok {
			c.must(secured.Handshake())
		}
		c.replaceTheIdleConnection()
	})
}
