package httpsink

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/sinktest"
)

// issueTokens answers the nth request with the token token-n.
func issueTokens(n int, w http.ResponseWriter, _ *request) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, `{"access_token":"token-%d","expires_in":3600}`, n)
}

func TestRefusedRecordsShareOneNewTokenAndAReloadDropsIt(t *testing.T) {
	t.Parallel()
	issuer := newEndpoint(t, issueTokens)
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
		if strings.HasPrefix(string(r.body), "bad") {
			w.WriteHeader(http.StatusForbidden)
		}
	})
	s := sinktest.Open(t, New, Options{URL: e.URL, OAuth: oauthAt(t, issuer.URL)})
	begun := time.Now()
	for i := range 20 {
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf(fmt.Sprint("bad", i))), "hold 403")
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("good")), "delivered")
	}
	for i := range 20 { // their retries
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf(fmt.Sprint("bad", i))), "hold 403")
	}
	before := len(issuer.all())
	if most := 2 + int(time.Since(begun)/(30*time.Second)); before > most {
		t.Errorf("%d tokens for 20 refused records, want %d", before, most)
	}
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("good")), "delivered")
	if n := len(issuer.all()); n != before+1 {
		t.Errorf("%d tokens after a reload, want %d", n, before+1)
	}
}

func TestATokenThatGets403IsReplacedAtOnce(t *testing.T) {
	t.Parallel()
	for challenge, revocations := range map[string]int{"": 1, `Bearer error="invalid_token"`: 3} {
		var valid atomic.Int64
		e := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
			if r.header.Get("Authorization") != fmt.Sprint("Bearer token-", valid.Load()) {
				w.Header().Set("WWW-Authenticate", challenge)
				w.WriteHeader(http.StatusForbidden)
			}
		})
		s := sinktest.Open(t, New, Options{URL: e.URL, OAuth: oauthAt(t, newEndpoint(t, issueTokens).URL)})
		for round := range 1 + revocations {
			valid.Store(int64(round))
			wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf(fmt.Sprint(round))), "delivered")
		}
	}
}

func TestATokenEndpointThatRefusesTheCertificateIsTriedWithout(t *testing.T) {
	t.Parallel()
	authority := sinktest.NewAuthority(t, "gateway")
	ca, cert, key := authority.Files(t, "weir")
	refuse := func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) > 0 {
			return errors.New("unknown authority")
		}
		return nil
	}
	for name, config := range map[string]*tls.Config{
		"TLS 1.2": {VerifyConnection: refuse, MaxVersion: tls.VersionTLS12},
		"TLS 1.3": {VerifyConnection: refuse},
		"nginx":   {}, // it completes the handshake, and answers 400
	} {
		var issued atomic.Int64
		issuer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := refuse(*r.TLS); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			issueTokens(int(issued.Add(1)), w, nil)
		}))
		config.ClientAuth = tls.RequestClientCert
		config.Certificates = []tls.Certificate{authority.Pair(t, "issuer")}
		issuer.TLS = config
		issuer.StartTLS()
		defer issuer.Close()
		for setting, want := range map[string]int64{"auto": 1, "always": 0} {
			reason := reasonOf(t, Options{
				URL: issuer.URL, CAFile: ca, CertFile: cert, KeyFile: key, OAuth: oauthAt(t, issuer.URL),
				OAuthClientCert: setting,
			})
			if got := issued.Swap(0); got != want {
				t.Errorf("%s, %s: %d tokens, want %d; %s", name, setting, got, want, reason)
			}
		}
	}
}

func TestATokenRequestCarriesTheCertificateAndParameters(t *testing.T) {
	t.Parallel()
	authority := sinktest.NewAuthority(t, "gateway")
	ca, cert, key := authority.Files(t, "weir")
	var issued atomic.Int64
	issuer := newUnstarted(func(n int, w http.ResponseWriter, r *request) {
		if r.path == "/token" {
			issued.Add(1)
			issueTokens(n, w, r)
		}
	})
	issuer.TLS = &tls.Config{
		Certificates: []tls.Certificate{authority.Pair(t, "issuer")},
		ClientAuth:   tls.RequireAndVerifyClientCert, ClientCAs: authority.Pool(),
	}
	issuer.StartTLS()
	defer issuer.Close()
	sameName, otherName := issuer.URL, strings.Replace(issuer.URL, "127.0.0.1", "localhost", 1)
	for _, tc := range []struct {
		setting, url string
		tokens       int
	}{
		{"auto", sameName, 1}, {"never", sameName, 0}, {"auto", otherName, 0}, {"always", otherName, 1},
	} {
		before := issued.Load()
		reason := reasonOf(t, Options{
			URL: tc.url, CAFile: ca, CertFile: cert, KeyFile: key, OAuth: oauthAt(t, issuer.URL+"/token"),
			OAuthClientCert: tc.setting, OAuthParams: map[string]string{"resource": "https://api/a&b"},
		})
		if got := int(issued.Load() - before); got != tc.tokens {
			t.Fatalf("%+v: %d tokens; %s", tc, got, reason)
		}
	}
	if got := string(issuer.all()[0].body); got != "grant_type=client_credentials&resource=https%3A%2F%2Fapi%2Fa%26b" {
		t.Errorf("the token request: %s", got)
	}
	o := Options{URL: issuer.URL, OAuth: oauthAt(t, issuer.URL), OAuthParams: map[string]string{"scope": "a"}}
	if err := o.Check(); err == nil || !strings.Contains(err.Error(), "oauth_scope") {
		t.Errorf("a parameter that has its own setting: %v", err)
	}
}
