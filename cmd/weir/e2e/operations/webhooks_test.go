//go:build linux

package operations

import (
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/signing"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

func TestTheStatusTellsAStrangerASecretAndAClockApart(t *testing.T) {
	t.Parallel()
	s, listen := newSite(t, nil), testaddr.Reserve(t)
	weirtest.WriteFile(t, s.path("secret"), "outdated")
	weirtest.WriteFile(t, s.path("weir.toml"), "[sink]\ntype = 'discard'\n[source.http]\nlisten = '"+listen+"'\n"+
		"signing_scheme = 'stripe'\nsigning_secret_file = '"+s.path("secret")+"'\n")
	s.Start()
	provider, err := signing.Parse("current", signing.Named("stripe"))
	s.must(err)
	send := func(signer *signing.Signer, age time.Duration, want int) {
		t.Helper()
		r, err := http.NewRequest(http.MethodPost, "http://"+listen, strings.NewReader("{}"))
		s.must(err)
		if signer != nil {
			signer.Sign(r.Header, "", time.Now().Add(-age), []byte("{}"))
		}
		resp, err := http.DefaultClient.Do(r)
		s.must(err)
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Fatalf("got %s, want %d", resp.Status, want)
		}
	}
	wantStatus := func(level, reason string) {
		t.Helper()
		st := s.look()
		last := st.Sources[1].LastRefusal
		if !st.Ready || st.Answers.Accepted.Level != level || !strings.Contains(last.Reason, reason) {
			t.Fatalf("ready %v, %+v, %+v; want %s and %q", st.Ready, st.Answers.Accepted, last, level, reason)
		}
	}

	send(nil, 0, 401)
	wantStatus(admin.Good, "no Stripe-Signature")
	for range 100 {
		send(provider, 0, 401)
		send(nil, 0, 401)
	}
	wantStatus(admin.Warn, "matches no secret")
	weirtest.WriteFile(t, s.path("secret"), "current")
	send(provider, 0, 200)
	send(provider, time.Hour, 401)
	wantStatus(admin.Bad, "behind weir's clock")

	source := s.look().Sources[1]
	want := map[string]uint64{"missing": 101, "mismatch": 100, "expired": 1}
	if !maps.Equal(source.RefusedSignatures, want) || source.Stored != 1 {
		t.Errorf("got %+v, want %v and one stored", source, want)
	}
	s.stop()
	if lines := strings.Count(s.Log.String(), "refused a"); lines < 3 || lines > 20 {
		t.Errorf("%d lines for 202 refusals of three kinds:\n%s", lines, s.Log.String())
	}
}
