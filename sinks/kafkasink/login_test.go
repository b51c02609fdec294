//go:build !nokafka

package kafkasink

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/sinks/internal/auth"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// unsignedToken returns a token of the kind that a broker accepts by default.
func unsignedToken(expires time.Time) string {
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":%q,"exp":%d}`, kafkatest.Writer, expires.Unix())
	return encode([]byte(`{"alg":"none"}`)) + "." + encode(claims) + "."
}

func testOAuth(t *testing.T, b broker) {
	b.AddTopic("oauth", 1)
	valid := unsignedToken(time.Now().Add(time.Hour))
	o := Options{Brokers: b.Login, Topic: "oauth", SASL: SASLOAuth}
	o.TokenFile = sinktest.File(t, unsignedToken(time.Now().Add(-time.Hour)))
	sinktest.WantReload(t, sinktest.Open(t, New, o), o.TokenFile, "SASL_AUTHENTICATION_FAILED",
		"sink.kafka.token_file: ", valid)

	issuer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":%q}`, valid)
	}))
	defer issuer.Close()
	o.TokenFile = ""
	o.OAuth = auth.OAuth{TokenURL: issuer.URL, ClientID: "weir", SecretFile: sinktest.File(t, "secret")}
	sinktest.DeliverAll(t, sinktest.Open(t, New, o), sinktest.BatchOf("a"))
	if n := len(b.Stored("oauth")); n != 2 {
		t.Errorf("%d records", n)
	}
}
