package httpsource

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleConnectionsDoNotLockOutANewSender(t *testing.T) {
	const limit = 4
	for _, kind := range []string{"http 1", "http 2", "https 1", "https 2"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			scheme, version, _ := strings.Cut(kind, " ")
			o := Options{MaxConnections: limit, Timeout: time.Hour}
			roots := x509.NewCertPool()
			if scheme == "https" {
				o.CertFile = filepath.Join(t.TempDir(), "own")
				o.KeyFile = o.CertFile
				roots.AddCert(selfSigned(t, o.CertFile).Leaf)
			}
			e := start(t, o)
			e.url = scheme + "://" + e.src.Addr().String()
			silent, err := net.Dial("tcp", e.src.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()
			for i := range limit + 1 {
				transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, Protocols: new(http.Protocols)}
				transport.Protocols.SetHTTP1(version == "1")
				transport.Protocols.SetHTTP2(version == "2")
				transport.Protocols.SetUnencryptedHTTP2(version == "2")
				defer transport.CloseIdleConnections()
				e.Client = &http.Client{Transport: transport}
				if got := e.do("POST", "/", "x"); got.status != 200 {
					t.Fatalf("sender %d: %d", i, got.status)
				}
			}
			if _, err := silent.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("the oldest connection: %v, want it closed", err)
			}
			if s := e.src.Stats(); s.Open != limit || s.Busy != 0 {
				t.Errorf("%+v, want %d open and none refused", s, limit)
			}
		})
	}
}

func TestABusySenderKeepsItsConnectionBetweenRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var idle idleConns
		conn, _ := net.Pipe()
		want := func(wait time.Duration, isClosed bool) {
			t.Helper()
			began := time.Now()
			idle.makeRoom()
			err := conn.SetDeadline(time.Time{})
			if time.Since(began) != wait || (err != nil) != isClosed {
				t.Fatalf("%v after %v, want closed = %v after %v", err, time.Since(began), isClosed, wait)
			}
		}
		idle.connState(conn, http.StateIdle)
		time.AfterFunc(minIdle/2, func() {
			idle.connState(conn, http.StateActive)
			idle.connState(conn, http.StateIdle)
		})
		want(minIdle, false)
		want(0, false) // the connections behind a refused one do not wait in turn
		<-time.After(minIdle / 2)
		want(0, true)
	})
}
