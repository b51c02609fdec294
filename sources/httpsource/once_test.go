package httpsource

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/sources/internal/pending"
	"github.com/weir-agent/weir/wab"
)

type keyed struct{ key, path, body, header string }

// serveOn runs a source on disk. post sends a request, and stored counts the records in the log.
func serveOn(t *testing.T, disk *vfstest.Disk, format string, ignore ...string) (post func(keyed), stored func() int64) {
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Options{Listen: "127.0.0.1:0", Format: format, TenantHeaders: []string{"x-shop"}, IgnoreHeaders: ignore},
		sources.Tagged(log.Shards()[0], 1))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	t.Cleanup(func() {
		stop()
		running.Wait()
		s.Close()
		log.Close()
	})
	client, url := dial(t, s)
	return func(k keyed) {
		r, _ := http.NewRequest(http.MethodPost, url+cmp.Or(k.path, "/in"), strings.NewReader(cmp.Or(k.body, "a")))
		r.Header.Set("Idempotency-Key", k.key)
		if name, value, ok := strings.Cut(k.header, ": "); ok {
			r.Header.Set(name, value)
		}
		resp, err := client.Do(r)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%+v: %v, %v", k, resp, err)
			return
		}
		resp.Body.Close()
	}, func() int64 { return log.Shards()[0].Stats().BacklogRecords }
}

func TestOnlyTheSameRequestIsARepeat(t *testing.T) {
	for _, format := range []string{FormatRequest, FormatRecord, FormatLines} {
		disk := vfstest.NewDisk()
		post, _ := serveOn(t, disk, format)
		post(keyed{key: "k"})
		post, stored := serveOn(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), format)
		for _, c := range []struct {
			keyed
			adds int64
		}{
			{keyed{key: "k"}, 0},
			{keyed{key: "k", header: "Traceparent: 00-1-2-01"}, 0},
			{keyed{key: "k", header: "X-Retry-Count: 2"}, 0},
			{keyed{key: "k", header: "X-Scope-OrgID: another tenant"}, 1},
			{keyed{key: "k", header: "CF-Ray: 1"}, 0},
			{keyed{key: "k", header: "X-Correlation-Id: 1"}, 0},
			{keyed{key: "k", header: "X-Request-Start: t=1"}, 0},
			{keyed{key: "k", header: "X-Datadog-Parent-Id: 1"}, 0},
			{keyed{key: "k", header: "Cookie: a=b"}, 1},
			{keyed{key: "k", header: "User-Agent: newer"}, 1},
			{keyed{key: "k", header: "X-Unheard-Of: 1"}, 1},
			{keyed{key: "k", header: "X-Unheard-Of: 1"}, 0},
			{keyed{key: "k", header: "X-Unheard-Of: 2"}, 1},
			{keyed{key: "k", header: "X-Forwarded-For: 192.0.2.1"}, 0},
			{keyed{key: "k", header: "X-Forwarded-User: ann"}, 1},
			{keyed{key: "k", header: "Stripe-Signature: t=1"}, 0},
			{keyed{key: "k", header: "X-Event-Timestamp: 1"}, 1},
			{keyed{key: "k", header: "X-Purchase-Request-Id: 1"}, 1},
			{keyed{key: "k", header: "AccountID: 2"}, 1},
			{keyed{key: "k", header: "X-Tenant-Id: 2"}, 1},
			{keyed{key: "k", header: "X-Shop: 2"}, 1},
			{keyed{key: "k", header: "Weir-Index: 2"}, 1},
			{keyed{key: "k", header: "Authorization: Basic YW5uOng="}, 1},
			{keyed{key: "k", header: "Authorization: Bearer other"}, 1},
			{keyed{key: "k", header: "X-Api-Key: other"}, 1},
			{keyed{key: "k", body: gzipped(t, "a"), header: "Content-Encoding: gzip"}, 0},
			{keyed{key: "k", body: zstandard(t, "a"), header: "Content-Encoding: zstd"}, 0},
			{keyed{key: "k", body: gzipped(t, "c"), header: "Content-Encoding: gzip"}, 1},
			{keyed{key: "k", body: "b"}, 1},
			{keyed{key: "k", body: "b"}, 0},
			{keyed{key: "k", path: "/in?db=2"}, 1},
			{keyed{key: "other"}, 1},
			{keyed{}, 1},
			{keyed{}, 1},
		} {
			before := stored()
			if post(c.keyed); stored()-before != c.adds {
				t.Errorf("%s: %+v adds %d records", format, c, stored()-before)
			}
		}
	}
}

func TestConcurrentRepeatsOfManyLinesAreStoredOnce(t *testing.T) {
	post, stored := serveOn(t, vfstest.NewDisk(), FormatLines)
	var body strings.Builder
	for i := range 5000 {
		fmt.Fprintln(&body, "line", i)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { post(keyed{key: "k", body: body.String()}) })
	}
	if wg.Wait(); stored() != 5000 {
		t.Errorf("%d records", stored())
	}
}

func TestASenderIsKnownByTheNamesInItsCertificate(t *testing.T) {
	writer := func(name, host, signature string) wab.Writer {
		r := httptest.NewRequest(http.MethodPost, "/", nil)
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{
			{Subject: pkix.Name{CommonName: name}, DNSNames: []string{host}, Raw: []byte(signature)},
		}}
		return new(Source).writerOf(r, "")
	}
	first := writer("shop", "a", "1")
	if first != writer("shop", "a", "2") {
		t.Error("a renewed certificate is another sender")
	}
	if first == writer("till", "a", "1") || first == writer("shop", "b", "1") {
		t.Error("two senders are taken for one")
	}
}

func TestAKeyOfAnEarlierReleaseIsStillKnown(t *testing.T) {
	disk := vfstest.NewDisk()
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	name := sha256.Sum256([]byte(`record POST "/in"
"Accept-Encoding" ["br"]
"Idempotency-Key" ["k"]
"User-Agent" ["Go-http-client/1.1"]

a`))
	earlier := pending.AppendOnce(log.Shards()[0], wab.NewWriter("source.http", string(name[:])), [][]byte{[]byte("a")})
	if err := earlier.Wait(); err != nil {
		t.Fatal(err)
	}
	log.Close()
	post, stored := serveOn(t, disk, FormatRecord)
	post(keyed{key: "k", header: "Accept-Encoding: br"})
	if stored() != 1 {
		t.Errorf("%d records, want 1", stored())
	}
}

func TestAKeyOfVersion120NeverDropsARequestWithAnUnknownHeader(t *testing.T) {
	disk := vfstest.NewDisk()
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	name := sha256.Sum256(fmt.Appendf(nil, `"" record ["" ""] POST "/in"
"Idempotency-Key" ["k"]
%x`, sha256.Sum256([]byte("a"))))
	earlier := pending.AppendOnce(log.Shards()[0], wab.NewWriter("source.http", string(name[:])), [][]byte{[]byte("a")})
	if err := earlier.Wait(); err != nil {
		t.Fatal(err)
	}
	log.Close()
	post, stored := serveOn(t, disk, FormatRecord)
	for i, header := range []string{"Traceparent: 1", "X-Store-Id: 1", "X-Store-Id: 2"} {
		post(keyed{key: "k", header: header})
		if stored() != int64(i+1) {
			t.Errorf("%d records after %s, want %d", stored(), header, i+1)
		}
	}
}

func TestIgnoredHeadersDoNotTellRequestsApart(t *testing.T) {
	for _, c := range []struct {
		format, ignore, header string
		want                   int64
	}{
		{FormatRecord, "x-hop", "X-Hop", 1},
		{FormatRecord, "x-hop", "X-Hop-Id", 2},
		{FormatRecord, "x-hop-*", "X-Hop-Id", 1},
		{FormatRecord, "*", "X-Store-Id", 1},
		{FormatRecord, "*", "Authorization", 1},
		{FormatRecord, "*", "X-Api-Key", 1},
		{FormatRecord, "*", "X-Shop", 2},
		{FormatRecord, "*", "X-Scope-OrgID", 2},
		{FormatRequest, "*", "Authorization", 2},
		{FormatRequest, "*", "X-Api-Key", 2},
	} {
		post, stored := serveOn(t, vfstest.NewDisk(), c.format, c.ignore)
		post(keyed{key: "k", header: c.header + ": 1"})
		post(keyed{key: "k", header: c.header + ": 2"})
		if stored() != c.want {
			t.Errorf("%+v: %d records", c, stored())
		}
	}
}
