package httpsink

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

// verify runs the official verifier on a request, after decompressing it as a web framework would.
func verify(t *testing.T, secret string, r request) error {
	t.Helper()
	verifier, err := standardwebhooks.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	body, err := storedhttp.ReadBody(r.body, r.header.Get("Content-Encoding"), 1<<20, storedhttp.Unlimited)
	if err != nil {
		t.Fatal(err)
	}
	return verifier.Verify(body, r.header)
}

func TestEveryFormatPassesTheOfficialVerifierAfterALongOutage(t *testing.T) {
	t.Parallel()
	secret := signing.NewSecret()
	for _, o := range []Options{
		{Format: FormatRaw},
		{Format: FormatNDJSON},
		{Format: FormatJSON},
		{Format: FormatRequest},
		{Format: FormatTemplate, Record: "{{.Payload}}", Separator: "\n"},
		{Format: FormatRaw, Compression: CompressionGzip},
		{Format: FormatRaw, Compression: CompressionZstd},
		{Format: FormatNDJSON, Compression: CompressionGzip},
		{Format: FormatJSON, Compression: CompressionZstd},
	} {
		e := newEndpoint(t, func(n int, w http.ResponseWriter, _ *request) {
			if n == 0 {
				w.WriteHeader(http.StatusInternalServerError)
			}
		})
		o.URL = e.URL
		o.SigningSecretFile = sinktest.File(t, secret)
		b := sinktest.BatchOf(`{"name":"Zoë"}`)
		b.Records[0].Appended = time.Now().Add(-72 * time.Hour)
		wantOutcomes(t, sinktest.Open(t, New, o).Deliver(t.Context(), b), "retry 500")
		wantOutcomes(t, sinktest.Open(t, New, o).Deliver(t.Context(), b), "delivered")
		id := b.Key.String()
		if o.OneByOne() {
			id = b.Records[0].ID.String()
		}
		for _, r := range e.all() {
			if err := verify(t, secret, r); err != nil || r.header.Get("webhook-id") != id {
				t.Errorf("%s %s: %v, with the headers %v", o.Format, o.Compression, err, r.header)
			}
			if verify(t, signing.NewSecret(), r) == nil {
				t.Errorf("%s: another secret verifies", o.Format)
			}
		}
	}
}

func TestAStoredRequestGetsANewSignature(t *testing.T) {
	t.Parallel()
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, _ = io.WriteString(w, "{}")
	_ = w.Close()
	secret := signing.NewSecret()
	e := newEndpoint(t, nil)
	b := sinktest.BatchOf(compressed.String())
	b.Records[0].Request = &record.Request{Method: http.MethodPost, Target: "/", Header: http.Header{
		"Content-Encoding": {"gzip"}, "Webhook-Id": {"a.b"}, "Webhook-Timestamp": {"1"}, "Webhook-Signature": {"v1,old"},
	}}
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest, SigningSecretFile: sinktest.File(t, secret)})
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered")
	got := e.all()[0]
	if err := verify(t, secret, got); err != nil || got.header.Get("webhook-id") != b.Records[0].ID.String() {
		t.Errorf("%v, with the headers %v", err, got.header)
	}
}

func TestOnlyAVerifiedRequestKeepsItsEventID(t *testing.T) {
	t.Parallel()
	secret := signing.NewSecret()
	for _, c := range []struct {
		scheme, verifiedID string
		renewsSvix         bool
	}{
		{"", "", false},
		{"", "msg_1", true},
		{"standard", "", true},
		{"standard", "msg_1", true},
	} {
		e := newEndpoint(t, nil)
		header := http.Header{"Svix-Id": {"msg_1"}, "Svix-Timestamp": {"1"}, "Svix-Signature": {"v1,old"}}
		b := sinktest.BatchOf("{}")
		b.Records[0].Request = &record.Request{Method: http.MethodPost, Target: "/", Header: header}
		wantID := b.Records[0].ID.String()
		if c.verifiedID != "" {
			header.Set(storedhttp.VerifiedID, c.verifiedID)
			wantID = c.verifiedID
		}
		o := Options{URL: e.URL, Format: FormatRequest, SigningSecretFile: sinktest.File(t, secret), SigningScheme: c.scheme}
		wantOutcomes(t, sinktest.Open(t, New, o).Deliver(t.Context(), b), "delivered")
		got := e.all()[0]
		err := verify(t, secret, got)
		if err != nil || got.header.Get("Webhook-Id") != wantID || got.header.Get(storedhttp.VerifiedID) != "" {
			t.Errorf("%+v: %v, with the headers %v", c, err, got.header)
		}
		for _, part := range []string{"Id", "Timestamp", "Signature"} {
			want := header.Get("Svix-" + part)
			if c.renewsSvix {
				want = got.header.Get("Webhook-" + part)
			}
			if got := got.header.Get("Svix-" + part); got != want {
				t.Errorf("%+v: Svix-%s is %q, want %q", c, part, got, want)
			}
		}
	}
}

// nextSecondGate is a rate limit that opens when the clock shows another second.
type nextSecondGate struct {
	sinks.Batch
	opened int64
}

func (g *nextSecondGate) AwaitRequest(context.Context) error {
	next := time.Now().Truncate(time.Second).Add(time.Second)
	<-time.After(time.Until(next))
	g.opened = time.Now().Unix()
	return nil
}

func (*nextSecondGate) AllowRetry() bool { return false }

func TestTheTimestampFollowsTheWaitForARateLimit(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	gate := new(nextSecondGate)
	b := sinktest.BatchOf("{}")
	b.Monitor = gate
	s := sinktest.Open(t, New, Options{URL: e.URL, SigningSecretFile: sinktest.File(t, signing.NewSecret())})
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered")
	if at, _ := strconv.ParseInt(e.all()[0].header.Get("webhook-timestamp"), 10, 64); at < gate.opened {
		t.Errorf("signed at %d, before the request could start at %d", at, gate.opened)
	}
}

func TestSecretsRotateByAReload(t *testing.T) {
	t.Parallel()
	old, next := signing.NewSecret(), signing.NewSecret()
	file := sinktest.File(t, old)
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL, SigningSecretFile: file})
	for i, step := range []struct {
		text                       string
		isValid, withOld, withNext bool
	}{
		{old + "\n" + next + "\n", true, true, true},
		{"\ufeff" + next + " \r\n\r\n\ufeff\t" + old + "\r\n", true, true, true},
		{strings.TrimRight(old, "="), true, true, false},
		{strings.TrimPrefix(next, "whsec_"), true, false, true},
		{old[:20] + "!", false, false, true},
		{"\n", false, false, true},
	} {
		sinktest.WriteFile(t, file, step.text)
		if err := s.Reload(); (err == nil) != step.isValid {
			t.Errorf("step %d: Reload: %v", i, err)
		}
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("{}")), "delivered")
		got := e.all()[i]
		if (verify(t, old, got) == nil) != step.withOld || (verify(t, next, got) == nil) != step.withNext {
			t.Errorf("step %d: signed with the wrong secrets: %v", i, got.header)
		}
	}
}

// The example is the one that GitHub publishes for testing a receiver.
func TestAPlainSignatureIsThatOfGitHub(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	file := sinktest.File(t, "\ufeffIt's a Secret to Everybody \r\n\r\n")
	s := sinktest.Open(t, New, Options{URL: e.URL, SigningSecretFile: file, SigningHeader: "x-hub-signature-256"})
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("Hello, World!")), "delivered")
	const want = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"
	if got := e.all()[0].header; got.Get("X-Hub-Signature-256") != want || got.Get("webhook-signature") != "" {
		t.Errorf("headers %v", got)
	}
}

func TestSigningSecretsAreNeverShown(t *testing.T) {
	t.Parallel()
	secret := signing.NewSecret()
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
		http.Error(w, "expected "+secret, http.StatusUnauthorized)
	})
	o := Options{URL: e.URL, SigningSecretFile: sinktest.File(t, secret)}
	reason := sinktest.Open(t, New, o).Deliver(t.Context(), sinktest.BatchOf("{}"))[0].Reason
	if !strings.Contains(reason, "expected") || strings.Contains(reason, secret[6:20]) {
		t.Errorf("the reason: %s", reason)
	}
	if sample, err := o.Sample(); !strings.Contains(sample, "Webhook-Signature: (secret)\n") {
		t.Errorf("the sample, which must have no usable signature: %s, %v", sample, err)
	}
}

func TestSigningRefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	good := sinktest.File(t, signing.NewSecret())
	for want, o := range map[string]Options{
		"secret 2 is not whsec_": {SigningSecretFile: sinktest.File(t, signing.NewSecret()+"\nhunter2!")},
		"requires at least 24":   {SigningSecretFile: sinktest.File(t, "hunter22")},
		"from 1 to 8":            {SigningSecretFile: sinktest.File(t, strings.Repeat("hunter2 ", 9))},
		"keep only one secret":   {SigningSecretFile: sinktest.File(t, "hunter2\nb"), SigningHeader: "X-Sig"},
		"with a preset":          {SigningSecretFile: good, Preset: PresetLoki},
		"needs signing_secret":   {SigningHeader: "X-Sig"},
		"signing_scheme: needs":  {SigningScheme: "standard"},
		"is not one of standard": {SigningSecretFile: good, SigningScheme: "Stripe"},
		"with signing_scheme":    {SigningSecretFile: good, SigningScheme: "github", SigningHeader: "X-Sig"},
		"not a header name":      {SigningSecretFile: good, SigningHeader: "X Sig"},
		"Content-Type is set by": {SigningSecretFile: good, SigningHeader: "content-type"},
		"webhook-id is set by":   {SigningSecretFile: good, Headers: map[string]string{"webhook-id": "1"}},
	} {
		o.URL = "http://127.0.0.1:1/"
		if _, err := New(o); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%v, want %s", err, want)
		}
	}
}
