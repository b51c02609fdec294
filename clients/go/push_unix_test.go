//go:build unix

package weir

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/certtest"
)

// The conformance scenarios "push/" check each outcome of Push.

func TestPushesAndSendsAreStoredOnceThroughRestarts(t *testing.T) {
	const callers, each = 16, 30
	d := startDaemon(t, ingest.Config{})
	// The sends keep the only slot busy.
	p := NewProducer(ProducerOptions{Path: d.path, Timeout: watchdog, InFlight: 1, Queue: 1})
	progress := make(chan struct{}, callers*each)
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for n := range each {
				err := p.Send(t.Context(), fmt.Append(nil, "sent ", caller, n), nil)
				err = errors.Join(err, p.Push(t.Context(), fmt.Append(nil, "pushed ", caller, n)))
				if err != nil {
					t.Error(err)
				}
				progress <- struct{}{}
			}
		})
	}
	for range 3 {
		for range callers * each / 4 {
			<-progress
		}
		d.stop()
		d.serve(t, ingest.Config{Path: d.path})
	}
	wg.Wait()
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if stored, distinct := len(d.read(t)), len(d.records(t)); stored != 2*callers*each || distinct != stored {
		t.Errorf("%d records are stored, and %d are distinct; want %d", stored, distinct, 2*callers*each)
	}
}

func TestAPushWithoutADeadlineEndsAtTheProducersTimeout(t *testing.T) {
	p := NewProducer(ProducerOptions{Path: filepath.Join(t.TempDir(), "none"), Timeout: time.Millisecond})
	err := p.Push(context.Background(), []byte("a"))
	if MayBeStored(err) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a timeout before the record is sent", err)
	}
	if err := p.Close(t.Context()); err != nil {
		t.Errorf("the withdrawn record failed Close: %v", err)
	}
}

func TestACanceledPushThatWasSentMayBeStored(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	path := script(t, func(_ int, nc net.Conn) {
		for readFrame(nc) != 0 {
			cancel()
		}
	})
	p := NewProducer(ProducerOptions{Path: path, Timeout: watchdog})
	defer p.Close(ctx)
	if err := p.Push(ctx, []byte("a")); !MayBeStored(err) || !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want a cancellation after the record is sent", err)
	}
}

func TestTLSOptionsReplaceTheVariables(t *testing.T) {
	t.Setenv("WEIR_TLS_CERT", filepath.Join(t.TempDir(), "none"))
	authority := certtest.Authority(t, "test")
	ca, err := tls.LoadX509KeyPair(authority.Files(t))
	if err != nil {
		t.Fatal(err)
	}
	template := x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	pair, err := tls.LoadX509KeyPair(certtest.Issue(t, authority, template).Files(t))
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	trusted.AddCert(ca.Leaf)
	conf := &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: trusted,
		ClientCAs: trusted, ClientAuth: tls.RequireAndVerifyClientCert,
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", conf)
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	defer l.Close()
	replies := map[frame.Type][]byte{
		frame.HealthCheck:  frame.AppendHealthCheckResponse(nil),
		frame.Push:         frame.AppendAck(nil),
		frame.PushNumbered: frame.AppendProgress(nil, frame.Stored, 2),
	}
	wg.Go(func() {
		for nc, err := l.Accept(); err == nil; nc, err = l.Accept() {
			for kind := readFrame(nc); kind != 0; kind = readFrame(nc) {
				nc.Write(replies[kind])
				if kind == frame.PushNumbered { // that was the question, so record 3 follows
					replies[kind] = frame.AppendProgress(nil, frame.Stored, 3)
				}
			}
			nc.Close()
		}
	})

	address := "weir+tls://" + l.Addr().String()
	c := New(Options{Path: address, TLS: conf})
	err = c.Push(t.Context(), Durable, []byte("a"))
	c.Close()
	p := NewProducer(ProducerOptions{Path: address, TLS: conf})
	_, resumeErr := p.Resume(t.Context(), "name", 0)
	if err := errors.Join(err, resumeErr, p.Push(t.Context(), []byte("b")), p.Close(t.Context())); err != nil {
		t.Error(err)
	}
}
