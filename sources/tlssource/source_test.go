package tlssource_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sources/tlssource"
	"github.com/weir-agent/weir/wab"
)

// rig is a listener in front of a server and a log.
type rig struct {
	source *tlssource.Source
	log    *wab.Log
	to     string // the address for clients

	why chan string // reasons for refusals
}

func start(t *testing.T, opts tlssource.Options) *rig {
	t.Helper()
	r := &rig{why: make(chan string, 100)}
	dir := t.TempDir()
	var err error
	if r.log, err = wab.Open(dir, wab.Options{MinFreeBytes: -1}); err != nil {
		t.Fatal(err)
	}
	srv, err := ingest.New(ingest.Config{Path: filepath.Join(dir, "s")}, []ingest.Appender{r.log.Writable()[0]})
	if err != nil {
		t.Fatal(err)
	}
	opts.Listen = "127.0.0.1:0"
	r.source, err = tlssource.New(opts, srv, func(_ string, err error) {
		select {
		case r.why <- err.Error():
		default: // the test is not reading
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(r.source.Addr().String())
	r.to = "weir+tls://localhost:" + port
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.source.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := srv.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if err := r.source.Close(); err != nil {
			t.Error(err)
		}
		if err := r.log.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// useCert makes the test's clients use the given certificate.
func useCert(t *testing.T, ca string, p pair) {
	t.Setenv("WEIR_TLS_CA", ca)
	t.Setenv("WEIR_TLS_CERT", p.Cert)
	t.Setenv("WEIR_TLS_KEY", p.Key)
}

func push(t *testing.T, to string) error {
	t.Helper()
	c := weir.New(weir.Options{Path: to})
	defer c.Close()
	return c.Push(t.Context(), weir.Durable, []byte("over the network"))
}

// The certificate determines who may push, and each refusal is reported with its reason.
func TestAuthorization(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	server, app, other := ours.Issue("weir"), ours.Issue("app"), ours.Issue("other")
	pinned, stranger := theirs.Issue("pinned"), theirs.Issue("stranger")
	old := ours.IssueUntil("app", time.Now().Add(-time.Minute))
	all := tlssource.Options{CertFile: server.Cert, KeyFile: server.Key, CAFile: ours.File}
	named, pins, upper := all, all, all
	upper.Clients = []string{"sha256:" + strings.ToUpper(strings.TrimPrefix(pinned.Pin, "sha256:"))}
	named.Clients = []string{"app", pinned.Pin}
	pins.CAFile, pins.Clients = "", []string{pinned.Pin}
	for name, tc := range map[string]struct {
		opts tlssource.Options
		who  pair
		why  string // empty if the push succeeds
	}{
		"signed":                    {all, app, ""},
		"signed by another CA":      {all, stranger, "certificate signed by unknown authority"},
		"expired":                   {all, old, "expired"},
		"named":                     {named, app, ""},
		"not named":                 {named, other, `"other" with the key ` + other.Pin + " is not listed in"},
		"pinned":                    {named, pinned, ""},
		"pinned, without authority": {pins, pinned, ""},
		"pinned in upper case":      {upper, pinned, ""},
		"named after a pin":         {named, ours.Issue(pinned.Pin), "is not listed in listener.tls.clients"},
		"not pinned":                {pins, app, "is not listed in listener.tls.clients"},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t, tc.opts)
			useCert(t, ours.File, tc.who)
			err := push(t, r.to)
			if (err == nil) != (tc.why == "") {
				t.Fatalf("push: %v", err)
			}
			if tc.why == "" {
				return
			}
			if tc.why == "expired" && !strings.Contains(err.Error(), "expired") {
				t.Errorf("the client does not name the cause: %v", err)
			}
			if why := <-r.why; !strings.Contains(why, tc.why) {
				t.Errorf("refused because of %q, want %q", why, tc.why)
			}
			if got := r.log.Shards()[0].Stats().AppendedRecords; got != 0 || r.source.Refused.Load() != 1 {
				t.Errorf("%d records of a peer that may not push, %d refused", got, r.source.Refused.Load())
			}
		})
	}
}

// A refused peer that writes before it reads gets the TLS alert, not a connection reset.
func TestRefusedPeerGetsAlert(t *testing.T) {
	ours, theirs := newAuthority(t), newAuthority(t)
	server, stranger := ours.Issue("weir"), theirs.Issue("stranger")
	r := start(t, tlssource.Options{CertFile: server.Cert, KeyFile: server.Key, CAFile: ours.File})
	cert, err := tls.LoadX509KeyPair(stranger.Cert, stranger.Key)
	if err != nil {
		t.Fatal(err)
	}
	nc, err := net.Dial("tcp", r.source.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	conn := tls.Client(nc, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{cert}})
	if err := conn.Handshake(); err != nil {
		t.Fatal(err)
	}
	<-r.why
	for range 100 { // on a closed connection, only later writes fail
		if _, err := conn.Write(make([]byte, 1<<10)); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "tls: bad certificate") {
		t.Errorf("read: %v, want the alert", err)
	}
}

func TestPlaintextPeerIsRefused(t *testing.T) {
	ca := newAuthority(t)
	server := ca.Issue("weir")
	r := start(t, tlssource.Options{CertFile: server.Cert, KeyFile: server.Key, CAFile: ca.File})
	nc, err := net.Dial("tcp", r.source.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := nc.Write([]byte("WEIR\x01\x01\x01\x00")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(nc); err != nil {
		t.Logf("read: %v", err) // a reset is fine too
	}
	if why := <-r.why; !strings.Contains(why, "TLS handshake") {
		t.Errorf("refused because of %q", why)
	}
}

// The CA can be replaced while the listener runs.
func TestFilesAreReloaded(t *testing.T) {
	before, after := newAuthority(t), newAuthority(t)
	server := before.Issue("weir")
	file := filepath.Join(t.TempDir(), "ca.pem")
	replace := func(from string) {
		b, err := os.ReadFile(from)
		if err == nil {
			err = os.WriteFile(file, b, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	replace(before.File)
	r := start(t, tlssource.Options{CertFile: server.Cert, KeyFile: server.Key, CAFile: file})
	useCert(t, before.File, after.Issue("app"))
	if err := push(t, r.to); err == nil {
		t.Fatal("a certificate of the next authority was accepted too soon")
	}
	replace(after.File)
	if err := push(t, r.to); err != nil {
		t.Fatal(err)
	}
}

// Peers that never finish their handshake do not lock out other peers.
func TestConnectionsAreBounded(t *testing.T) {
	testtier.Extended(t)
	ca := newAuthority(t)
	server := ca.Issue("weir")
	r := start(t, tlssource.Options{
		CertFile: server.Cert, KeyFile: server.Key, CAFile: ca.File, MaxConnections: 8,
		Timeout: time.Second,
	})
	for range 30 {
		nc, err := net.Dial("tcp", r.source.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
	}
	useCert(t, ca.File, ca.Issue("app"))
	deadline := time.Now().Add(2 * time.Minute)
	for push(t, r.to) != nil { // until the stalled handshakes time out
		if time.Now().After(deadline) {
			t.Fatal("stalled handshakes still lock out a valid client after 2 minutes")
		}
	}
	if r.source.Refused.Load() < 20 {
		t.Errorf("%d connections were refused, want 20 at least", r.source.Refused.Load())
	}
}

// TestProducerOverTLS pipelines more data than the relay's buffers hold.
func TestProducerOverTLS(t *testing.T) {
	ca := newAuthority(t)
	server := ca.Issue("weir")
	r := start(t, tlssource.Options{CertFile: server.Cert, KeyFile: server.Key, CAFile: ca.File})
	useCert(t, ca.File, ca.Issue("app"))
	const records, size = 2000, 5000
	p := weir.NewProducer(weir.ProducerOptions{Path: r.to})
	var failed atomic.Int64
	for i := range records {
		payload := fmt.Appendf(bytes.Repeat([]byte{'x'}, size), "%d", i)
		err := p.Send(t.Context(), payload, func(o weir.Outcome) {
			if o.State != weir.Acked {
				failed.Add(1)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := r.log.Shards()[0].Stats().AppendedRecords; failed.Load() > 0 || got != records {
		t.Errorf("%d records are in the log and %d failed, want %d", got, failed.Load(), records)
	}
}
