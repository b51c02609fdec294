package tlssource_test

import (
	"crypto/x509"
	"errors"
	"net/url"
	"strings"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/sources/tlssource"
	"github.com/weir-agent/weir/wab"
)

// issueFor returns a certificate with a new key, for words that are CN=NAME, URIs or DNS names.
func (a *authority) issueFor(names string) pair {
	cert := x509.Certificate{ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for name := range strings.FieldsSeq(names) {
		if common, ok := strings.CutPrefix(name, "CN="); ok {
			cert.Subject.CommonName = common
		} else if uri, err := url.Parse(name); err == nil && uri.IsAbs() {
			cert.URIs = append(cert.URIs, uri)
		} else {
			cert.DNSNames = append(cert.DNSNames, name)
		}
	}
	return a.issue(cert)
}

func TestNamesSurviveARenewalAndStayApartBetweenHosts(t *testing.T) {
	ca := newAuthority(t)
	server := ca.Issue("weir")
	r := start(t, tlssource.Options{
		CertFile: server.Cert, KeyFile: server.Key, CAFile: ca.File, Clients: []string{"app", "spiffe://shop/billing"},
	})
	// This is how version 1.1.0 stored the first record.
	n := wab.Numbering{Writer: wab.NewWriter(`certificate "app" ["a" "b"]`, "orders"), First: 1}
	receipt, err := r.log.Shards()[0].AppendNumbered(n, 0, weir.Durable, []byte("r"))
	if err := errors.Join(err, receipt.Wait()); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		what, names string
		last        uint64
	}{
		{"a new key", "CN=app a b", 1},
		{"another order", "CN=app b a", 2},
		{"one more name", "CN=app a c b", 3},
		{"fewer names", "CN=app c", 4},
		{"another host", "CN=app d", 0},
		{"either of the two", "CN=app", 0},
		{"the first host again", "CN=app c", 5},
		{"only a URI", "spiffe://shop/billing", 0},
		{"its new key", "spiffe://shop/billing", 1},
	} {
		useCert(t, ca.File, ca.issueFor(step.names))
		p := weir.NewProducer(weir.ProducerOptions{Path: r.to})
		last, err := p.Resume(t.Context(), "orders", 0)
		if last != step.last || err != nil {
			t.Fatalf("%s: Resume = %d, %v; want %d", step.what, last, err, step.last)
		}
		if err := errors.Join(p.Send(t.Context(), []byte("r"), nil), p.Close(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	useCert(t, ca.File, ca.issueFor("spiffe://shop/other"))
	if push(t, r.to) == nil {
		t.Error("a URI that is not listed may push")
	}
}
