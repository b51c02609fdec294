package signing_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// The providers' libraries for Node.js have computed these, with shortestSecret.
const (
	stripeSum  = "9f948b9c6a553875a299e085f3ee4cb36ee67db0fa501af6177e0d960f60d986"
	githubSum  = "83c93374217183fff8fd85434fed350f4577457c79bd09336f91b30ec102654c"
	shopifySum = "g8kzdCFxg//4/YVDT+01D0V3RXx5vQkzb5GzDsECZUw="
	// The libraries of Paddle and Slack only verify, and accept these.
	paddleSum = "5f18a85bd20f9d4d5b0883ebad723e9949288884becf35c04dd6f36b8f1a4099"
	slackSum  = "3c8b6e41cf3f2725216242b41144970dc47d32b6ec42211cb802530b6a080f5e"

	signedBody = `{"order":1}`
	signedAt   = 1_700_000_000
	fromStripe = "Stripe-Signature: t=1700000000,v1=" + stripeSum
	fromSvix   = "svix-id: msg_1|svix-timestamp: 1700000000|svix-signature: " + shortestSignature
)

func headerOf(fields string) http.Header {
	header := http.Header{}
	for field := range strings.SplitSeq(fields, "|") {
		name, value, _ := strings.Cut(field, ": ")
		header.Set(name, value)
	}
	return header
}

func signerOf(t *testing.T, scheme, secrets string) *signing.Signer {
	t.Helper()
	signer, err := signing.Parse(secrets, signing.Named(scheme))
	if err != nil {
		t.Fatal(err)
	}
	return signer
}

// causeOf verifies signedBody, some seconds after signedAt. It returns "" for a valid signature.
func causeOf(t *testing.T, scheme, secrets string, header http.Header, seconds int64) string {
	t.Helper()
	claim, failure := signing.Named(scheme).Claim(header)
	if failure == nil {
		failure = signerOf(t, scheme, secrets).Verify(claim, []byte(signedBody), time.Unix(signedAt+seconds, 0))
	}
	if failure == nil {
		return ""
	}
	return failure.Cause
}

func TestBothDirectionsAgreeWithTheProviders(t *testing.T) {
	for _, c := range []struct{ scheme, fields, id, afterAnHour string }{
		{"standard", fromSvix, "msg_1", signing.Expired},
		{"standard", strings.ReplaceAll(fromSvix, "svix", "webhook"), "msg_1", signing.Expired},
		{"stripe", fromStripe, "", signing.Expired},
		{"github", "X-GitHub-Delivery: d|X-Hub-Signature-256: sha256=" + githubSum, "d", ""},
		{"shopify", "X-Shopify-Webhook-Id: d|X-Shopify-Hmac-SHA256: " + shopifySum, "d", ""},
		{"shopify", "shopify-webhook-id: d|shopify-hmac-sha256: " + shopifySum, "d", ""},
		{"paddle", "Paddle-Signature: ts=1700000000;h1=" + paddleSum, "", signing.Expired},
		{"slack", "X-Slack-Request-Timestamp: 1700000000|X-Slack-Signature: v0=" + slackSum, "", signing.Expired},
	} {
		header := headerOf(c.fields)
		want := func(secrets string, seconds int64, cause string) {
			t.Helper()
			if got := causeOf(t, c.scheme, secrets, header, seconds); got != cause {
				t.Errorf("%v: got %q, want %q", header, got, cause)
			}
		}
		want(paddedSecret+"\n"+shortestSecret, 0, "")
		want(shortestSecret, 3600, c.afterAnHour)
		want(paddedSecret, 3600, signing.Mismatch)
		if claim, _ := signing.Named(c.scheme).Claim(header); claim.ID != c.id {
			t.Errorf("%v: the id is %q", header, claim.ID)
		}

		rotating := signerOf(t, c.scheme, paddedSecret+"\n"+signing.NewSecret())
		rotating.Renew(header, "msg_1", time.Unix(signedAt+3600, 0), []byte(signedBody))
		want(paddedSecret, 3600, "")
		signerOf(t, c.scheme, shortestSecret).Renew(header, "msg_1", time.Unix(signedAt, 0), []byte(signedBody))
		for name, values := range headerOf(c.fields) {
			if got := header.Get(name); got != values[0] {
				t.Errorf("%s: got %q, want %q", name, got, values[0])
			}
		}
	}
}

func TestANewSecretVerifiesAtOnceAndARemovedOneSoonFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "secret")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(paddedSecret)
		stripe := signing.Named("stripe")
		source, err := signing.Follow(secret.Text{File: file}, stripe)
		if err != nil {
			t.Fatal(err)
		}
		claim, _ := stripe.Claim(headerOf(fromStripe))
		write(shortestSecret)
		if failure := source.Verify(claim, []byte(signedBody), time.Unix(signedAt, 0)); failure != nil {
			t.Errorf("the new secret: %v", failure)
		}
		write(paddedSecret)
		<-time.After(10 * time.Millisecond)
		if source.Verify(claim, []byte(signedBody), time.Unix(signedAt, 0)) == nil {
			t.Error("the removed secret still verifies")
		}
	})
}

func TestACommentDoesNotBecomeASecret(t *testing.T) {
	for _, scheme := range signing.Names() {
		if _, err := signing.Parse("# old\n"+paddedSecret, signing.Named(scheme)); err == nil {
			t.Errorf("%s accepts a comment", scheme)
		}
	}
	signerOf(t, "github", "#k3!x9Qz")
}

func TestEachFaultHasItsCause(t *testing.T) {
	for _, c := range []struct {
		scheme, fields string
		seconds        int64
		want           string
	}{
		{"stripe", fromStripe, 300, ""},
		{"stripe", fromStripe, -300, ""},
		{"stripe", fromStripe, 301, signing.Expired},
		{"stripe", fromStripe, -301, signing.Expired},
		{"stripe", "Stripe-Signature: t=1700000000,v1=00,v1=" + stripeSum + ",v0=00,secret=**", 0, ""},
		{"stripe", "Stripe-Signature: t=1700000000,v0=" + stripeSum, 0, signing.Mismatch},
		{"stripe", "Stripe-Signature: t=1700000000,v1=", 0, signing.Mismatch},
		{"stripe", "Stripe-Signature: v1=" + githubSum, 0, signing.Mismatch},
		{"stripe", fromStripe + ",t=1700003600", 3600, signing.Mismatch},
		{"stripe", fromSvix, 0, signing.Mismatch},
		{"standard", fromSvix + "|svix-signature: v1a,AA v1,AA " + shortestSignature, 0, ""},
		{"standard", fromSvix + "|svix-id: msg_2", 0, signing.Mismatch},
		{"standard", fromSvix + "|svix-id: ", 0, signing.Mismatch},
		{"standard", fromSvix + "|svix-timestamp: 99999999999999999999", 0, signing.Mismatch},
		{"standard", fromSvix + "|svix-signature: ", 0, signing.Missing},
		{"github", "X-Hub-Signature-256: " + githubSum, 0, signing.Mismatch},
		{"github", "X-Hub-Signature-256: sha256=" + githubSum[:32], 0, signing.Mismatch},
		{"github", "X-Hub-Signature: sha1=00", 0, signing.Missing},
		{"paddle", "Paddle-Signature: ts=1700000000;h1=" + paddleSum + ";h1=00", 0, ""},
		{"paddle", "Paddle-Signature: ts=1700000000;h1=" + stripeSum, 0, signing.Mismatch},
		{"slack", "X-Slack-Signature: v0=" + slackSum, 0, signing.Mismatch},
		{"slack", "X-Slack-Request-Timestamp: 1700000001|X-Slack-Signature: v0=" + slackSum, 0, signing.Mismatch},
	} {
		if got := causeOf(t, c.scheme, shortestSecret, headerOf(c.fields), c.seconds); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

// Paddle's libraries read only one signature.
func TestPaddleGetsOneSignatureDuringARotation(t *testing.T) {
	got := signedBy(signerOf(t, "paddle", shortestSecret+"\n"+paddedSecret)).Get("Paddle-Signature")
	if want := "ts=1700000000;h1=" + paddleSum; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAPlainSignatureHasEitherEncoding(t *testing.T) {
	scheme := signing.ForSource("", "x-signature")
	signer, err := signing.Parse(paddedSecret+"\n"+shortestSecret, scheme)
	if err != nil {
		t.Fatal(err)
	}
	for value, isValid := range map[string]bool{
		githubSum: true, strings.ToUpper(githubSum): true, "sha256=" + githubSum: true, "SHA256=" + shopifySum: true,
		shopifySum: true, strings.NewReplacer("/", "_", "+", "-", "=", "").Replace(shopifySum): true,
		stripeSum: false, githubSum[:32]: false, githubSum + "00": false, "sha256=": false, "=": false,
		"sha1=" + githubSum: false, shortestSecret: false,
	} {
		claim, failure := scheme.Claim(headerOf("X-Signature: " + value))
		if failure == nil {
			failure = signer.Verify(claim, []byte(signedBody), time.Now())
		}
		if (failure == nil) != isValid {
			t.Errorf("%s: got %v", value, failure)
		}
	}
}
