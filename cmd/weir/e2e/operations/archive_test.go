//go:build linux

package operations

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

func TestAFileHasAProxysCredentialsOnlyIfTheyAreListed(t *testing.T) {
	t.Parallel()
	sent := http.Header{
		"Authorization": {"Bearer s3"}, "Cf-Access-Jwt-Assertion": {"s3"}, "X-Original-Uri": {"/in?token=s3"},
		"X-Event-Key": {"repo:push"}, "X-Tenant-Key": {"acme"}, "User-Agent": {""},
		"X-Weir-Listed": {"Cf-Access-Jwt-Assertion"}, "X-Api-Key": {"s3"},
	}
	secret := signing.NewSecret()
	signer, err := signing.Parse(secret, signing.Named("github"))
	if err != nil {
		t.Fatal(err)
	}
	signer.Sign(sent, "", time.Now(), []byte("{}"))
	for listed, want := range map[string]map[string]string{
		"": {"x-event-key": "repo:push", "x-original-uri": "/in"},
		"'cf-access-jwt-assertion', 'X-Original-URI', 'X-Tenant-Key', 'Authorization', 'X-Api-Key', 'X-Hub-Signature-256'": {
			"cf-access-jwt-assertion": "s3", "x-original-uri": "/in?token=s3", "x-tenant-key": "acme",
		},
	} {
		application := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			isWhole := r.Header.Get("Cf-Access-Jwt-Assertion") == "s3" && r.Header.Get("X-Original-Uri") == "/in?token=s3"
			if !isWhole || strings.Contains(fmt.Sprint(r.Header), "X-Weir-") {
				t.Errorf("headers = [%s]: the application gets %v", listed, r.Header)
			}
		}))
		t.Cleanup(application.Close)
		s, listen := &webhookSite{site: newSite(t, nil)}, testaddr.Reserve(t)
		weirtest.WriteFile(t, s.path("weir.toml"), fmt.Sprintf("[wab]\nretention = '1h'\n"+
			"[source.http]\nlisten = %q\nheaders = [%s]\nsigning_scheme = 'github'\nsigning_secret_file = %q\n"+
			"[[sink]]\nname = 'archive'\ntype = 'file'\n[sink.file]\npath = %q\n"+
			"[[sink]]\nname = 'app'\ntype = 'http'\n[sink.http]\nformat = 'request'\nurl = %q\n",
			listen, listed, s.path("secret"), s.path("events.jsonl"), application.URL))
		weirtest.WriteFile(t, s.path("secret"), secret)
		s.Start()
		s.request(http.MethodPost, "http://"+listen+"/in?token=s3", sent, "{}")
		s.run("drain wait")
		file, err := os.ReadFile(s.path("events.jsonl"))
		s.must(err)
		var line struct{ Headers map[string]string }
		s.must(json.Unmarshal(file, &line))
		if !maps.Equal(line.Headers, want) {
			t.Errorf("headers = [%s]: the file has %v, want %v", listed, line.Headers, want)
		}
		headers, err := json.Marshal(want)
		s.must(err)
		s.run("replay --since all --stdout", `"headers":`+string(headers))
	}
}
