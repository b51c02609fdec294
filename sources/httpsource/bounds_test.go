package httpsource

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestRequestsThatAreRefused(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	e, guarded := start(t, Options{MaxBodyBytes: 100}), start(t, Options{TokenFile: token})
	for _, tc := range []struct {
		name   string
		to     *rig
		method string
		target string
		body   string
		header []string
		want   int
	}{
		{"a web page", e, "POST", "/", "x", []string{"Origin", "https://evil.example"}, 403},
		{"a web page without a name", e, "POST", "/", "x", []string{"Origin", "null"}, 403},
		{"a form of a web page", e, "POST", "/", "x", []string{"Sec-Fetch-Site", "cross-site"}, 403},
		{"DNS rebinding", e, "POST", "/", "x", []string{"Host", "evil.example:80"}, 421},
		{"localhost", e, "POST", "/", "x", []string{"Host", "localhost:80"}, 200},
		{"a GET", e, "GET", "/search?q=a", "", nil, 405},
		{"path traversal", e, "POST", "/a/../b", "x", nil, 400},
		{"a body at the limit", e, "POST", "/", strings.Repeat("x", 100), nil, 200},
		{"a body over it", e, "POST", "/", strings.Repeat("x", 101), nil, 413},
		{"a long target", e, "POST", "/" + strings.Repeat("x", 40_000), "x", nil, 400},
		{"no token", guarded, "POST", "/", "x", nil, 401},
		{"another token", guarded, "POST", "/", "x", []string{"Authorization", "Bearer secre"}, 401},
		{"no token, and a GET", guarded, "GET", "/ready", "", nil, 401},
		{"the token", guarded, "POST", "/", "x", []string{"Authorization", "Bearer secret"}, 200},
		{"the token as Splunk's", guarded, "POST", "/", "x", []string{"Authorization", "Splunk secret"}, 200},
		{
			"the token as a password", guarded, "POST", "/", "x",
			[]string{"Authorization", "Basic dXNlcjpzZWNyZXQ="},
			200,
		},
	} {
		got := tc.to.do(tc.method, tc.target, tc.body, tc.header...)
		if got.status != tc.want {
			t.Errorf("%s: %d %s, want %d", tc.name, got.status, got.body, tc.want)
		}
		if n := len(tc.to.log.take()); n > 0 != (tc.want == 200) {
			t.Errorf("%s: %d records are stored", tc.name, n)
		}
	}
	if s := e.src.Stats(); s.Refused != 8 || s.Stored != 2 || s.MemoryBytes != 0 {
		t.Errorf("%+v, want 8 refused, 2 stored and no memory in use", s)
	}
}

// The size limit also applies to a body without Content-Length.
func TestChunkedBodyIsBounded(t *testing.T) {
	e := start(t, Options{MaxBodyBytes: 100_000})
	for n, want := range map[int]int{100_000: 200, 100_001: 413} {
		resp, err := e.Post(e.url, "", io.LimitReader(zeros{}, int64(n)))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%d bytes: %s, want %d", n, resp.Status, want)
		}
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// While other requests use up the memory budget, a request gets 503. It succeeds once the memory is
// released.
func TestMemoryBudget(t *testing.T) {
	for _, format := range []string{FormatRequest, FormatRecord, FormatLines} {
		e := start(t, Options{Format: format})
		body := strings.Repeat("x\n", 1<<20)
		others := charge{budget: &e.src.memory}
		for _, free := range []int{0, 1 << 20, 2 << 20} { // too little for the body, or for its records
			if !others.take(e.src.set.MemoryBytes - free - others.bytes) {
				t.Fatal("the memory is in use already")
			}
			got := e.do("POST", "/", body)
			if want := 503; got.status != want && (format != FormatRecord || free < 2<<20) {
				t.Errorf("%s, %d bytes free: %d %s, want %d", format, free, got.status, got.body, want)
			}
			if got.status == 503 && got.header.Get("Retry-After") == "" {
				t.Errorf("%s: no Retry-After", format)
			}
			others.release()
			others.bytes = 0
		}
		if got := e.do("POST", "/", body); got.status != 200 || e.src.Stats().MemoryBytes != 0 {
			t.Errorf("%s, with free memory: %d %s, %+v", format, got.status, got.body, e.src.Stats())
		}
	}
}

func TestConnectionsAreBounded(t *testing.T) {
	e := start(t, Options{MaxConnections: 2, Timeout: time.Hour})
	var open []net.Conn
	for range 2 {
		conn, err := net.Dial("tcp", e.src.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		// The request stays in progress, because its body never comes.
		fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n")
		if resp, err := http.ReadResponse(bufio.NewReader(conn), nil); err != nil || resp.StatusCode != 100 {
			t.Fatalf("%v %v", resp, err)
		}
		open = append(open, conn)
	}
	late, err := net.Dial("tcp", e.src.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer late.Close()
	if resp, err := http.ReadResponse(bufio.NewReader(late), nil); err != nil || resp.StatusCode != 503 {
		t.Errorf("a third connection: %v %v, want 503", resp, err)
	}
	open[0].Close()
	for accepted := false; !accepted; { // until the source notices the closed connection
		conn, err := net.Dial("tcp", e.src.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\nx")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil) // a refused connection may be reset
		accepted = err == nil && resp.StatusCode == 200
		conn.Close()
	}
}

func TestSlowRequestTimesOut(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	e := start(t, Options{Timeout: 2 * time.Second}) // also limits reading the header and writing the 408
	conn, err := net.Dial("tcp", e.src.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\nx")
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil || resp.StatusCode != http.StatusRequestTimeout {
		t.Errorf("%v %v, want 408", resp, err)
	}
}

func TestOptionsAreChecked(t *testing.T) {
	for want, o := range map[string]Options{
		"listen: is required":     {},
		"listen: \"0.0.0.0:80\"":  {Listen: "0.0.0.0:80"},
		"listen: \":80\"":         {Listen: ":80"},
		"listen: \"weir.sock\"":   {Listen: "weir.sock"},
		"format: \"csv\"":         {Listen: "/s", Format: "csv"},
		"memory_bytes: 1000B is ": {Listen: "/s", MemoryBytes: 1000},
		"max_body_bytes: ":        {Listen: "/s", MaxBodyBytes: 16 << 20},
		"headers: Cookie":         {Listen: "/s", Headers: []string{"cookie"}},
		"headers: Authorization ": {Listen: "/s", Headers: []string{"authorization"}, TokenFile: "/t"},
		"token_env: ":             {Listen: "/s", TokenEnv: "WEIR_NOT_SET"},
	} {
		if err := o.Check(); err == nil || !strings.Contains(err.Error(), "source.http."+want) {
			t.Errorf("%+v: %v, want %q", o, err, want)
		}
	}
	if err := (&Options{Listen: "[::1]:4318"}).Check(); err != nil {
		t.Error(err)
	}
}

// A request that alone exceeds the budget must not get 503, or its client would retry forever.
func TestRequestLargerThanMemoryBudget(t *testing.T) {
	e := start(t, Options{Format: FormatLines})
	if got := e.do("POST", "/", strings.Repeat("x\n", 3<<20)); got.status != 413 {
		t.Errorf("got %d %s, want 413", got.status, got.body)
	}
	if s := e.src.Stats(); s.Refused != 1 || s.Busy != 0 || s.MemoryBytes != 0 {
		t.Errorf("got %+v, want 1 refused, none busy and no memory in use", s)
	}
}
