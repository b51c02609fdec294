package endpoint

import (
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
)

// StartHTTP2 serves only HTTP/2 over TLS, and writes its certificate to caFile.
func StartHTTP2(script Script, caFile string) (*Endpoint, error) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.ProtoMajor != 2 {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		w.WriteHeader(script(r.Header, body))
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(caFile, certificate, 0o600); err != nil {
		server.Close()
		return nil, err
	}
	port := server.Listener.Addr().(*net.TCPAddr).Port
	return &Endpoint{URL: server.URL + "/", Port: port, CAFile: caFile, stop: server.Close}, nil
}
