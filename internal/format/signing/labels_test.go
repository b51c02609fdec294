package signing_test

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/weir-agent/weir/internal/format/signing"
)

// accepts reports whether a source with that file verifies a request that is signed with secret.
func accepts(t *testing.T, scheme, file, secret string) bool {
	t.Helper()
	header := http.Header{}
	signerOf(t, scheme, secret).Sign(header, "", time.Unix(signedAt, 0), []byte(signedBody))
	return causeOf(t, scheme, file, header, 0) == ""
}

var generatedSecrets = map[string]string{
	"stripe":  "whsec_Zk3vQ9wLx0TbR7cYh2MnA5sDe8GuJ1pW",
	"shopify": "5b1f0c9e7d3a48b6a2e4f8091c7d6e35",
	"github":  "9d2c41f7b08e53a6c1d4e7f20b9a8c35",
	"slack":   "c04e8a17f9b2d653e1a7b0c4d8f29365",
	"paddle":  "pdl_ntfset_01hq4x7m2k9v5t8w3r6y0z1b4c_Jd8+Lq2vN5xT7/aK0mR3sW6yB9eH1cF4",
}

func TestALabelIsNoSecret(t *testing.T) {
	for scheme, secret := range generatedSecrets {
		for _, form := range []string{
			"%s live", "production\r\n%s", "SECRET = %s", "secret: %s", "-n %s", "// production\n%s", "%s,live",
			"%s\t(test)", "[stripe]\n%s", "- %s", "```\n%s\n```", "1. %s", "%s ;", "本番 %s", "%s\n\x1a",
			"export STRIPE_WEBHOOK_SIGNING_SECRET_PRODUCTION_2 = %s", "stripeWebhookSigningSecret: %s",
			"https://shop.example.com/webhooks/v2 %s", "%s rotated 2026-09-21T14:13:20Z by ops-team@example.com",
			"Signing secret of the endpoint that we use in production, do not share:\n%s",
			"STRIPE_WEBHOOK_SIGNING_SECRET_PRODUCTION_2\n%s", "stripeWebhookSigningSecret\r\n%s", "ACME_BILLING_SECRET\n%s",
			"billing_endpoint_eu=\n%s", "billing-endpoint-eu: \n%s", "[billing-endpoint-eu]\n%s", "%s\n(billing-endpoint-eu)",
			"https://shop.example.com/webhooks/v2\n%s", "%s\n2026-09-21T14:13:20Z", "%s\nops-team@example.com",
			"production-2026-09-21\n%s", "--------------------\n%s", "hooks.shop.example.com\n%s", "/webhooks/billing/v2\n%s",
			"acme-billing-endpoint\n%s", "our billing endpoint in europe\n%s",
			"%s" + strings.Repeat("\nmore-lines-than-secrets", 8),
		} {
			file := fmt.Sprintf(form, secret)
			isOnItsOwnLine := slices.Contains(strings.FieldsFunc(file, unicode.IsControl), secret) && !strings.Contains(file, "\t")
			if scheme == "github" && !isOnItsOwnLine { // Its secrets may have spaces.
				continue
			}
			if !accepts(t, scheme, file, secret) {
				t.Errorf("%s, %q: the secret is refused", scheme, file)
			}
			rest := strings.NewReplacer("%s", " ", ",", " ").Replace(form)
			for _, word := range append(strings.Fields(rest), strings.FieldsFunc(form, unicode.IsControl)...) {
				if strings.Contains(word, "%s") || scheme != "github" && strings.Contains(word, " ") {
					continue
				}
				if accepts(t, scheme, file, word) {
					t.Errorf("%s, %q: %q verifies", scheme, file, word)
				}
			}
			warnings := signing.Review(file, signing.Named(scheme))
			if len(warnings) == 0 || strings.Contains(fmt.Sprint(warnings), secret) {
				t.Errorf("%s, %q: the warnings are %v", scheme, file, warnings)
			}
		}
	}
}

func TestALabelBesideAChosenSecretIsNoSecret(t *testing.T) {
	for file, secret := range map[string]string{
		"production\nhunter2":                            "hunter2",
		"acme\ncorrect horse battery staple":             "correct horse battery staple",
		"GITHUB_WEBHOOK_SECRET\ncorrect-horse-battery-2": "correct-horse-battery-2",
	} {
		label, _, _ := strings.Cut(file, "\n")
		if !accepts(t, "github", file, secret) || accepts(t, "github", file, label) {
			t.Errorf("%q: the secret is refused, or the label verifies", file)
		}
	}
	for scheme, file := range map[string]string{"github": "acme\nhunter2", "stripe": "correct horse battery staple"} {
		if _, err := signing.Parse(file, signing.Named(scheme)); err == nil {
			t.Errorf("%s: each word of %q is a secret", scheme, file)
		}
	}
}

func TestWhatMayBeASecretStaysOne(t *testing.T) {
	for _, c := range []struct {
		scheme, file, secret string
		warning              string
	}{
		{"stripe", "test", "test", ""},
		{"stripe", paddedSecret + " whsec_test_secret_of_ours", "whsec_test_secret_of_ours", ""},
		{"stripe", "old-secret-of-the-shop\nnew-secret-of-the-shop", "old-secret-of-the-shop", ""},
		{"github", "correct horse battery staple", "correct horse battery staple", ""},
		{"github", "k3!x9Qz7$Lm2@vB8\n" + paddedSecret, "k3!x9Qz7$Lm2@vB8", ""},
		{"github", paddedSecret + " live", paddedSecret + " live", "line 1 has quotes, a name or other text"},
		{"stripe", "HOOK=" + paddedSecret, "HOOK=" + paddedSecret, "line 1 has quotes"},
		{"slack", "SLACK_SECRET=" + slackSum, "SLACK_SECRET=" + slackSum, "line 1 has quotes"},
		{"slack", "“" + slackSum + "”", "“" + slackSum + "”", "line 1 has quotes"},
		{"slack", slackSum + "\u200b", slackSum + "\u200b", "line 1 has quotes"},
	} {
		warnings := signing.Review(c.file, signing.Named(c.scheme))
		isWarned := len(warnings) == 1 && strings.HasPrefix(warnings[0].Text, c.warning)
		if !accepts(t, c.scheme, c.file, c.secret) || isWarned != (c.warning != "") {
			t.Errorf("%+v: the secret is refused, or the warnings are wrong: %v", c, warnings)
		}
	}
}

func TestARandomSecretIsNotTakenForALabel(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	key := make([]byte, 24)
	for range 5000 {
		_, _ = random.Read(key) // it cannot fail
		file := strings.Join([]string{
			paddedSecret, hex.EncodeToString(key[:16]), base64.StdEncoding.EncodeToString(key),
			base64.URLEncoding.EncodeToString(key),
		}, "\n")
		if warnings := signing.Review(file, signing.Named("shopify")); len(warnings) > 0 {
			t.Fatalf("%q: %v", file, warnings)
		}
	}
}
