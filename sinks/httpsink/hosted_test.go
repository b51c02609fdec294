package httpsink

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/sinks/internal/auth"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestOAuthClientCredentials(t *testing.T) {
	t.Parallel()
	var issued, oldest atomic.Int64
	issuer := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
		w.Header().Set("Content-Type", "application/json")
		id, secret, _ := (&http.Request{Header: r.header}).BasicAuth()
		if id != "weir" || secret != "right-secret" ||
			string(r.body) != "audience=logs&grant_type=client_credentials&scope=a+b" {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, `{"error":"invalid_client"}`)
			return
		}
		fmt.Fprintf(w, `{"access_token":"token-%d","expires_in":3600}`, issued.Add(1))
	})
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
		var n int64
		if _, err := fmt.Sscanf(r.header.Get("Authorization"), "Bearer token-%d", &n); err != nil || n < oldest.Load() {
			http.Error(w, r.header.Get("Authorization"), http.StatusUnauthorized)
		}
	})
	file := sinktest.File(t, "wrong")
	o := Options{URL: e.URL, OAuth: auth.OAuth{
		TokenURL: issuer.URL, ClientID: "weir", SecretFile: file, Scope: "a b", Audience: "logs",
	}}
	if _, err := o.Sample(); err != nil || len(issuer.all()) > 0 {
		t.Errorf("the sample: %v, after %d requests for a token", err, len(issuer.all()))
	}
	s := sinktest.Open(t, New, o)
	sinktest.WantReload(t, s, file, "invalid_client", "sink.http.oauth_client_secret_file: ", "right-secret")
	for _, revoke := range []int64{1, 2} { // the cached token serves until it is refused
		oldest.Store(revoke)
		if n := sinktest.DeliverAll(t, s, sinktest.Batch("b", 20)); n != 1 || issued.Load() != revoke {
			t.Errorf("%d attempts and %d tokens, want 1 and %d", n, issued.Load(), revoke)
		}
	}
	oldest.Store(100)
	out := s.Deliver(t.Context(), sinktest.BatchOf("a"))
	if wantOutcomes(t, out, "hold 401"); strings.Contains(out[0].Reason, "token-") {
		t.Errorf("the reason reveals the token: %s", out[0].Reason)
	}
	for range 5 {
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a")), "hold 401")
	}
	if issued.Load() != 3 {
		t.Errorf("a lasting refusal has raised the tokens to %d, want 3", issued.Load())
	}
}

func TestOAuthRemembersWhereTheSecretGoes(t *testing.T) {
	t.Parallel()
	issuer := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
		w.Header().Set("Content-Type", "application/json")
		if !strings.Contains(string(r.body), "client_secret=") {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, `{"access_token":"brief","expires_in":1}`) // too brief to be used again
	})
	s := sinktest.Open(t, New, Options{URL: newEndpoint(t, nil).URL, OAuth: auth.OAuth{
		TokenURL: issuer.URL, ClientID: "weir", SecretFile: sinktest.File(t, "secret"),
	}})
	for range 3 {
		sinktest.DeliverAll(t, s, sinktest.BatchOf("a"))
	}
	if n := len(issuer.all()); n != 4 {
		t.Errorf("%d logins for 3 tokens, want only the first to fail", n)
	}
}
