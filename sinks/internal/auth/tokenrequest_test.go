package auth

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/setup"
)

// A provider may lock a client out after failed logins.
func TestARenewalSendsTheSecretWhereItWasAccepted(t *testing.T) {
	var refusals atomic.Int64
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("client_secret") != "secret" {
			refusals.Add(1)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"access_token":"token"}`)
	}))
	defer provider.Close()
	conns := setup.NewConns(time.Minute)
	defer conns.Close()
	t.Setenv("CLIENT_SECRET", "secret")
	tokens, err := OAuth{TokenURL: provider.URL, ClientID: "id", SecretEnv: "CLIENT_SECRET"}.Tokens("sink", "", conns)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := tokens.fetch(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := refusals.Load(); n != 1 {
		t.Errorf("the provider has refused %d requests, want 1", n)
	}
}
