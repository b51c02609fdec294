package weir

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// setClientCertificate points WEIR_TLS_CERT and WEIR_TLS_KEY at a self-signed certificate.
func setClientCertificate(t *testing.T) {
	t.Helper()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	certDER, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	for variable, block := range map[string]*pem.Block{
		"WEIR_TLS_CERT": {Type: "CERTIFICATE", Bytes: certDER},
		"WEIR_TLS_KEY":  {Type: "PRIVATE KEY", Bytes: keyDER},
	} {
		name := filepath.Join(t.TempDir(), "pem")
		if err := os.WriteFile(name, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Setenv(variable, name)
	}
}

func TestProducerRedialsAfterStalledHandshake(t *testing.T) {
	setClientCertificate(t)
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	l.SetDeadline(time.Now().Add(watchdog))
	p := NewProducer(ProducerOptions{Path: "weir+tls://" + l.Addr().String(), Timeout: 50 * time.Millisecond})
	t.Cleanup(func() { p.Close(t.Context()) })
	send(t, p, new(tally), "r", 1)
	for n := range 2 {
		nc, err := l.Accept()
		if err != nil {
			t.Fatalf("got %d connections, want 2: %v", n, err)
		}
		defer nc.Close()
	}
}

func TestProducerCloseInterruptsBlockedWrite(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	closed := make(chan struct{})
	path := script(t, func(_ int, nc net.Conn) {
		nc.Read(make([]byte, 1))
		cancel()
		select {
		case <-closed:
		case <-time.After(watchdog):
			t.Error("Close is still blocked, want it to return when its context is canceled")
		}
	})
	p := NewProducer(ProducerOptions{Path: path, Timeout: time.Hour})
	var y tally
	if err := p.Send(ctx, make([]byte, 8<<20), y.report("large")); err != nil {
		t.Error(err)
	}
	p.Close(ctx)
	close(closed)
	if got := y.states(t, 1); got[Unknown] != 1 {
		t.Errorf("got states %v, want one unknown", got)
	}
}
