package httpsource

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/test/certtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestQueriesGetAnError(t *testing.T) {
	e := start(t, Options{})
	for target, form := range map[string]string{
		"/idx/_search": `"root_cause"`, "/idx/_count/": `"root_cause"`, "/_msearch": `"root_cause"`,
		"/_search/scroll": `"root_cause"`, "/_plugins/_sql": `"root_cause"`, "/es/idx/_mget": `"root_cause"`,
		"/api/v2/query?org=o": `"message"`, "/query?db=a": `"error"`, "/api/v3/query_sql": `"error"`,
		"/prometheus/api/v1/query_range": "", "/api/v1/series": "", "/loki/api/v1/query": "",
		"/select/logsql/query": "", "/services/search/jobs": "", "/?query=select%0A1": "",
	} {
		got := e.do("POST", target, "x", "Content-Type", "application/x-www-form-urlencoded")
		if got.status != 405 || !strings.Contains(got.body, "only writes") || !strings.Contains(got.body, form) {
			t.Errorf("%s: %d %s", target, got.status, got.body)
		}
	}
	if stored := e.log.take(); len(stored) > 0 {
		t.Errorf("%d queries were stored", len(stored))
	}
}

func TestAnApplicationsOwnPathsAreWrites(t *testing.T) {
	e := start(t, Options{WritePaths: []string{"/jobs"}})
	for _, c := range []struct {
		method, target, header, value string
		want                          int
	}{
		{"POST", "/api/v1/read", "Content-Type", "application/json", 200},
		{"POST", "/api/v1/read", "Content-Type", "application/x-www-form-urlencoded", 200},
		{"POST", "/api/v1/read", "Content-Encoding", "snappy", 405},
		{"POST", "/api/v1/read", "X-Prometheus-Remote-Read-Version", "0.1.0", 405},
		{"POST", "/api/v1/export", "Content-Type", "application/json", 200},
		{"POST", "/api/v1/query?query=up", "Content-Type", "application/json", 405},
		{"POST", "/jobs/_search", "Content-Type", "application/json", 200},
		{"GET", "/jobs/_search", "Content-Type", "application/json", 405},
		{"POST", "/jobs2/_search", "Content-Type", "application/json", 405},
	} {
		got := e.do(c.method, c.target, "{}", c.header, c.value)
		stored := len(e.log.take()) == 1
		if got.status != c.want || stored != (c.want == 200) {
			t.Errorf("%+v: got %d, stored %v", c, got.status, stored)
		}
	}
}

func TestBodiesAreBoundedAndWhole(t *testing.T) {
	testtier.Extended(t)
	const remove = `{"delete":{"_id":"1"}}` + "\n"
	many := gzipped(t, strings.Repeat(remove, maxBulkActions+1))
	for _, tc := range []struct {
		o                            Options
		target, body, encoding, want string
		status                       int
	}{
		{Options{}, "/_bulk", many, "gzip", "more than 500000 actions", 413},
		{Options{}, "/_bulk", strings.Repeat("\n", maxBulkActions+1), "", "more than 500000 actions", 413},
		{Options{}, "/_bulk", zstandard(t, "{\"index\":{}}\n"+strings.Repeat("x", maxBulkBytes)), "zstd", "100 MiB", 413},
		{Options{}, "/_bulk", strings.Repeat("[", 40_000), "", "longer than 32 KiB", 400},
		{Options{}, "/_bulk", "\ufeff" + remove, "", "deleted", 200},
		{Options{Format: FormatLines, MaxBodyBytes: 1 << 20}, "/_bulk", many, "gzip", "max_body_bytes", 413},
		{Options{Format: FormatLines}, "/_bulk", "{\"index\":{}}\n{}\n" + remove, "", "would drop it", 400},
		{Options{Format: FormatLines}, "/", deflated(t, "a") + deflated(t, "b"), "deflate", "more data follows", 400},
		{Options{Format: FormatLines}, "/", gzipped(t, "a") + "more than a header", "gzip", "cannot be read", 400},
	} {
		e := start(t, tc.o)
		got := e.do("POST", tc.target, tc.body, "Content-Encoding", tc.encoding)
		if got.status != tc.status || !strings.Contains(got.body, tc.want) || len(e.log.take()) > 0 != (tc.status == 200) {
			t.Errorf("got %d %.200s, want %d %s", got.status, got.body, tc.status, tc.want)
		}
	}
}

func TestHostNames(t *testing.T) {
	t.Setenv("TOKEN", "secret")
	for _, tc := range []struct {
		o    Options
		host string
		want int
	}{
		{Options{Hosts: []string{"Hooks.example"}}, "hooks.example.:80", 200},
		{Options{Hosts: []string{"hooks.example"}}, "other.example", 421},
		{Options{Hosts: []string{"*"}}, "other.example", 200},
		{Options{TokenEnv: "TOKEN"}, "other.example", 421},
	} {
		refused := make(chan Refusal, 1)
		tc.o.Refused = func(r Refusal) { refused <- r }
		if got := start(t, tc.o).do("POST", "/", "x", "Host", tc.host, "Authorization", "Bearer secret"); got.status != tc.want {
			t.Errorf("%q, %s: %d %s", tc.o.Hosts, tc.host, got.status, got.body)
		} else if tc.want != 200 && !strings.Contains((<-refused).Reason, "source.http.hosts") {
			t.Errorf("%s: the reason does not name the setting", tc.host)
		}
	}
	for _, o := range []Options{{AllowUnauthenticated: true}, {TokenEnv: "TOKEN"}, {CertFile: "c", KeyFile: "k", CAFile: "a"}} {
		if o.Listen = ":4318"; o.Check() != nil {
			t.Error(o.Check())
		}
	}
	if (&Options{Listen: ":4318", CertFile: "c", KeyFile: "k"}).Check() == nil {
		t.Error("TLS alone counts as authentication")
	}
}

func TestAuthorizationIsForwardedWithTheOtherHeaders(t *testing.T) {
	e := start(t, Options{ForwardAuthorization: true})
	e.do("POST", "/", "x", "Authorization", "Bearer theirs", "X-Signature", "1")
	r, err := storedhttp.Decode([]byte(e.log.take()[0]))
	if err != nil || r.Header.Get("Authorization") != "Bearer theirs" || r.Header.Get("X-Signature") != "1" {
		t.Errorf("%+v %v", r, err)
	}
}

// selfSigned writes a new certificate for 127.0.0.1 and its key to one file.
func selfSigned(t *testing.T, file string) tls.Certificate {
	cert := certtest.Issue(t, nil, x509.Certificate{
		NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}},
	})
	if err := os.WriteFile(file, append(cert.PEM, cert.KeyPEM...), 0o600); err != nil {
		t.Fatal(err)
	}
	return cert.TLS()
}

func TestClientCertificatesAndRenewal(t *testing.T) {
	own, theirs := filepath.Join(t.TempDir(), "own"), filepath.Join(t.TempDir(), "theirs")
	stranger := selfSigned(t, own)
	client := selfSigned(t, theirs)
	refused := make(chan Refusal, 8)
	e := start(t, Options{CertFile: own, KeyFile: own, CAFile: theirs, Refused: func(r Refusal) { refused <- r }})
	roots := x509.NewCertPool()
	roots.AddCert(selfSigned(t, own).Leaf) // renewed after the start
	for i, certs := range [][]tls.Certificate{{client}, {client}, {stranger}, nil} {
		transport := &http.Transport{
			TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: certs}, ForceAttemptHTTP2: i == 1,
		}
		resp, err := (&http.Client{Transport: transport}).Post("https://"+e.src.Addr().String(), "", strings.NewReader("x"))
		if err == nil {
			resp.Body.Close()
		}
		transport.CloseIdleConnections()
		if good := i < 2; (err == nil) != good || len(e.log.take()) > 0 != good || good && resp.ProtoMajor != i+1 {
			t.Fatalf("client %d: %v %v", i, resp, err)
		} else if !good && !strings.Contains((<-refused).Reason, "ca_file") {
			t.Errorf("client %d: the reason does not name the setting", i)
		}
	}
}
