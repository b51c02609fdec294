package signing_test

import (
	"encoding/base64"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// Python's hmac module has computed the signatures.
const (
	shortestSecret    = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX"
	paddedSecret      = "whsec_ZGVmZ2hpamtsbW5vcHFyc3R1dnd4eXp7fH1+f4CBgoM="
	shortestSignature = "v1,8Zzrq5uT0qfMTKMpLzqhkIAJltOE6xymBdPpS0kxK1M="
	paddedSignature   = "v1,MwqR3V19pWnoMKKJ13yM9KBCo9ddMsizA0bQ8yblj3E="
	plainSignature    = "sha256=696e9e25557e5f03cc7b698721c126c643bc8a681e55ce2c8ef49908d952966b"
)

func signedBy(s *signing.Signer) http.Header {
	header := http.Header{}
	s.Sign(header, "msg_1", time.Unix(1_700_000_000, 999), []byte(`{"order":1}`))
	return header
}

func TestEachSchemeSetsItsHeaders(t *testing.T) {
	standard := func(signatures ...string) http.Header {
		return http.Header{
			"Webhook-Id":        {"msg_1"},
			"Webhook-Timestamp": {"1700000000"},
			"Webhook-Signature": {strings.Join(signatures, " ")},
		}
	}
	for _, c := range []struct {
		text, plainHeader string
		want              http.Header
	}{
		{shortestSecret + "\n", "", standard(shortestSignature)},
		{strings.TrimPrefix(paddedSecret, "whsec_"), "", standard(paddedSignature)},
		{paddedSecret + "," + shortestSecret, "", standard(paddedSignature, shortestSignature)},
		{shortestSecret + "\r\n\ufeff" + paddedSecret, "", standard(shortestSignature, paddedSignature)},
		{strings.Repeat(paddedSecret+" ", 8), "", standard(slices.Repeat([]string{paddedSignature}, 8)...)},
		{"\ufefftwo words\n", "X-Signature", http.Header{"X-Signature": {plainSignature}}},
	} {
		signer, err := signing.Parse(c.text, signing.Choose("", c.plainHeader))
		if err != nil {
			t.Fatalf("%q: %v", c.text, err)
		}
		for range 2 { // the second signature reuses the hash
			if got := signedBy(signer); !reflect.DeepEqual(got, c.want) {
				t.Errorf("%q: got %v, want %v", c.text, got, c.want)
			}
		}
		shown := strings.ReplaceAll(c.text, "whsec_", "")
		for _, hidden := range signer.Secrets() {
			shown = strings.ReplaceAll(shown, hidden, "")
		}
		if strings.Trim(shown, "\ufeff\r\n ,=") != "" {
			t.Errorf("%q: a message could show %q", c.text, shown)
		}
	}
}

func TestARefusedSecretIsNotShown(t *testing.T) {
	for _, c := range []struct{ text, plainHeader, want string }{
		{" \n", "", "has 0 secrets"},
		{strings.Repeat(paddedSecret+" ", 9), "", "has 9 secrets"},
		{paddedSecret + " hunter*2", "", "secret 2 is not whsec_"},
		{base64.StdEncoding.EncodeToString(make([]byte, 23)), "", "secret 1 has 23 bytes"},
		{"\n", "X-Signature", "has no secret"},
		{"hunter1\nhunter2", "X-Signature", "several lines"},
	} {
		_, err := signing.Parse(c.text, signing.Choose("", c.plainHeader))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Fatalf("%q: got %v, want %q", c.text, err, c.want)
		}
		for word := range strings.FieldsSeq(c.text) {
			if strings.Contains(err.Error(), word) {
				t.Errorf("%q shows a secret", err)
			}
		}
	}
}

func TestNewSecretsAreValidAndDiffer(t *testing.T) {
	text := signing.NewSecret()
	if _, err := signing.Parse(text, signing.Named(signing.Standard)); err != nil || text == signing.NewSecret() {
		t.Errorf("got %q and %v", text, err)
	}
}

func TestASourceFollowsItsFileWithoutAReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "secret")
		write := func(text string) {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want := func(get func() (*signing.Signer, error), signature string, fails bool) {
			t.Helper()
			signer, err := get()
			if got := signedBy(signer).Get("Webhook-Signature"); got != signature || (err != nil) != fails {
				t.Fatalf("got %s and %v, want %s", got, err, signature)
			}
		}
		if _, err := signing.Follow(secret.Text{File: file}, signing.Named(signing.Standard)); err == nil {
			t.Fatal("a missing file is accepted")
		}
		write(shortestSecret)
		source, err := signing.Follow(secret.Text{File: file}, signing.Named(signing.Standard))
		if err != nil {
			t.Fatal(err)
		}

		write(paddedSecret)
		want(source.Signer, shortestSignature, false) // a request costs no system call
		<-time.After(time.Second)
		want(source.Signer, paddedSignature, false)

		write("invalid")
		<-time.After(time.Second)
		want(source.Signer, paddedSignature, true)
		want(source.Signer, paddedSignature, true)

		write(shortestSecret)
		want(source.Reload, shortestSignature, false)
		want(source.Signer, shortestSignature, false)
	})
}
