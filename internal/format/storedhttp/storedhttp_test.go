package storedhttp

import (
	"bytes"
	"encoding/hex"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/markdown"
)

func example() *Request {
	return &Request{
		Method: "POST", Target: "/v1/logs?a=b", Body: []byte("{}"),
		Header: http.Header{"Content-Type": {"application/json"}},
	}
}

func TestEncodingMatchesTheDocs(t *testing.T) {
	got, err := Encode(example())
	if err != nil {
		t.Fatal(err)
	}
	page := markdown.Read(t, "../../../docs/spec/format.md")
	_, page.Text, _ = strings.Cut(page.Text, "<!-- stored request -->")
	text := page.Code("text")[0]
	var want []byte
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "  ")
		part, err := hex.DecodeString(strings.ReplaceAll(strings.TrimSpace(line), " ", ""))
		if err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		want = append(want, part...)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the example of docs/spec/format.md is stored as\n%x, the page says\n%x", got, want)
	}
}

func TestStoredRequestRoundTrip(t *testing.T) {
	for _, r := range []*Request{
		example(),
		{Method: "DELETE", Target: "/"},
		{
			Method: "PUT", Target: "/a%2Fb/%20?x=%zz&y", Header: http.Header{"X-A": {"1", "", "ü"}},
			Body: make([]byte, 1<<20),
		},
	} {
		record, err := Encode(r)
		if err != nil {
			t.Fatalf("%s %s: %v", r.Method, r.Target, err)
		}
		if !Is(record) || len(record) > len(r.Body)+Overhead {
			t.Errorf("%s %s: Is = %v, %d bytes", r.Method, r.Target, Is(record), len(record))
		}
		got, err := Decode(record)
		if err != nil {
			t.Fatalf("%s %s: %v", r.Method, r.Target, err)
		}
		if r.Header == nil {
			r.Header = http.Header{}
		}
		if r.Body == nil {
			r.Body = []byte{}
		}
		if !reflect.DeepEqual(got, r) {
			t.Errorf("got %+v, want %+v", got, r)
		}
	}
}

func TestBadRequestsAreNeitherStoredNorRead(t *testing.T) {
	for name, change := range map[string]func(r *Request){
		"GET":                   func(r *Request) { r.Method = "GET" },
		"a method with a space": func(r *Request) { r.Method = "POST /x" },
		"a whole URL":           func(r *Request) { r.Target = "http://other.example/" },
		"no slash":              func(r *Request) { r.Target = "*" },
		"a step up":             func(r *Request) { r.Target = "/a/../b" },
		"an encoded step up":    func(r *Request) { r.Target = "/a/%2e%2E/b" },
		"a backslash":           func(r *Request) { r.Target = `/a/..%5cb` },
		"a target with a break": func(r *Request) { r.Target = "/a\r\nX: y" },
		"a long target":         func(r *Request) { r.Target = "/" + strings.Repeat("a", MaxHeadBytes) },
		"a cookie":              func(r *Request) { r.Header.Set("Cookie", "a=b") },
		"a length":              func(r *Request) { r.Header.Set("Content-Length", "3") },
		"a connection field":    func(r *Request) { r.Header.Set("Transfer-Encoding", "chunked") },
		"a proxy field":         func(r *Request) { r.Header.Set("Proxy-Authorization", "x") },
		"a name in lower case":  func(r *Request) { r.Header["transfer-encoding"] = []string{"chunked"} },
		"a name with a colon":   func(r *Request) { r.Header["X:y"] = []string{"z"} },
		"a value with a break":  func(r *Request) { r.Header.Set("X-A", "a\r\nHost: b") },
		"a value in Latin-1":    func(r *Request) { r.Header.Set("X-A", "\xfc") },
		"no value":              func(r *Request) { r.Header["X-A"] = nil },
	} {
		r := example()
		change(r)
		if _, err := Encode(r); err == nil {
			t.Errorf("%s: stored", name)
		}
		r.Form = form
		raw, err := encoding.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := Decode(append([]byte(tag), raw...)); err == nil {
			t.Errorf("%s: read as %+v", name, got)
		}
	}
}

func TestDecodeRejectsMalformedRecords(t *testing.T) {
	good, err := Encode(example())
	if err != nil {
		t.Fatal(err)
	}
	head := prefix + "\x64POST\x61/"
	for name, bad := range map[string]string{
		"cut short":         string(good[:len(good)-1]),
		"trailing bytes":    string(good) + "\x00",
		"another version":   strings.Replace(string(good), "http-1", "http-2", 1),
		"a name twice":      head + "\xa2\x61A\x81\x61x\x61A\x81\x61y" + "\x40",
		"a map without end": head + "\xbf\x61A\x81\x61x\xff" + "\x40",
		"a body of text":    head + "\xa0" + "\x61x",
		"a huge map":        head + "\xbb\x00\x00\x00\x01\x00\x00\x00\x00",
		"a huge body":       head + "\xa0" + "\x5b\x7f\xff\xff\xff\xff\xff\xff\xff",
		"a tag inside":      head + "\xa0" + "\xc2\x41x",
	} {
		if got, err := Decode([]byte(bad)); err == nil {
			t.Errorf("%s: read as %+v", name, got)
		}
	}
	if _, err := Decode([]byte(head + "\xa0\x40")); err != nil {
		t.Errorf("the valid base case was rejected: %v", err)
	}
}

func FuzzDecode(f *testing.F) {
	good, err := Encode(example())
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Fuzz(func(t *testing.T, record []byte) {
		r, err := Decode(record)
		if err != nil {
			return
		}
		again, err := Encode(r)
		if err != nil {
			t.Fatalf("%+v was read and cannot be stored: %v", r, err)
		}
		if twin, err := Decode(again); err != nil || !reflect.DeepEqual(r, twin) {
			t.Fatalf("%+v came back as %+v, %v", r, twin, err)
		}
	})
}
