package httpsource

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/format/storedhttp"
)

const event = `{"id": "evt_1"}`

// signed returns the headers for event, in the form that rig.do takes.
func signed(t *testing.T, scheme, secret string, more ...string) []string {
	t.Helper()
	return signedBody(t, scheme, secret, event, more...)
}

func signedBody(t *testing.T, scheme, secret, body string, more ...string) []string {
	t.Helper()
	signer, err := signing.Parse(secret, signing.Named(scheme))
	if err != nil {
		t.Fatal(err)
	}
	header := http.Header{}
	signer.Sign(header, "msg_1", time.Now(), []byte(body))
	for name := range header {
		more = append(more, name, header.Get(name))
	}
	return more
}

func TestOnlyAValidSignatureIsStored(t *testing.T) {
	secret := signing.NewSecret()
	t.Setenv("SECRET", secret)
	for _, scheme := range signing.Names() {
		for _, format := range []string{FormatRequest, FormatRecord, FormatLines} {
			causes := make(chan string, 16)
			e := start(t, Options{
				Format: format, SigningScheme: scheme, SigningSecretEnv: "SECRET", MaxBodyBytes: 100,
				Refused: func(r Refusal) { causes <- r.Signature },
			})
			right := func(more ...string) []string { return signed(t, scheme, secret, more...) }
			large := strings.Repeat("x", 101)
			for _, c := range []struct {
				name, method, target, body string
				header                     []string
				status                     int
				cause                      string
			}{
				{"genuine", "POST", "/", event, right(), 200, ""},
				{"through a proxy", "POST", "/", event, right("Host", "hooks.example"), 200, ""},
				{"compressed", "POST", "/", gzipped(t, event), right("Content-Encoding", "gzip"), 200, ""},
				{"another secret", "POST", "/", event, signed(t, scheme, signing.NewSecret()), 401, "mismatch"},
				{"another body", "POST", "/", event + "\n", right(), 401, "mismatch"},
				{"no body", "DELETE", "/", "", right(), 401, "mismatch"},
				{"unsigned", "POST", "/health", event, nil, 401, "missing"},
				{"a web page", "POST", "/", event, []string{"Origin", "null"}, 401, "missing"},
				{"a challenge", "GET", "/?challenge=1", "", nil, 401, "missing"},
				{"a probe of Splunk", "POST", splunkPath + "/ack", "{}", nil, 401, "missing"},
				{"too large", "POST", "/", large, right(), 413, "unchecked"},
				{"too large inside", "POST", "/", gzipped(t, large), right("Content-Encoding", "gzip"), 413, "unchecked"},
				{"genuine, but not storable", "GET", "/", event, right(), 405, ""},
			} {
				got := e.do(c.method, c.target, c.body, c.header...)
				stored := len(e.log.take())
				if got.status != c.status || (stored > 0) != (c.status == 200) {
					t.Fatalf("%s, %s, %s: %d %s, with %d records", scheme, format, c.name, got.status, got.body, stored)
				}
				if c.status != 200 && <-causes != c.cause {
					t.Errorf("%s, %s, %s: the cause is not %q", scheme, format, c.name, c.cause)
				}
			}
			if got := e.do("GET", "/health", ""); got.status != 200 || e.src.Stats().MemoryBytes != 0 {
				t.Errorf("%s, %s: the health check got %d, with %+v", scheme, format, got.status, e.src.Stats())
			}
		}
	}
}

func TestASignatureDoesNotReplaceTheToken(t *testing.T) {
	t.Setenv("SECRET", "s")
	e := start(t, Options{SigningScheme: "github", SigningSecretEnv: "SECRET", TokenEnv: "SECRET"})
	for token, want := range map[string]int{"Bearer s": 200, "": 401} {
		if got := e.do("POST", "/", event, signed(t, "github", "s", "Authorization", token)...); got.status != want {
			t.Errorf("%q: got %d, want %d", token, got.status, want)
		}
	}
}

func TestOnlyTheSourceMarksAnIDAsVerified(t *testing.T) {
	secret := signing.NewSecret()
	t.Setenv("SECRET", secret)
	for _, c := range []struct {
		o    Options
		want string
	}{
		{Options{}, ""},
		{Options{SigningSecretEnv: "SECRET", SigningScheme: "stripe"}, ""},
		{Options{SigningSecretEnv: "SECRET"}, "msg_1"},
		{Options{SigningSecretEnv: "SECRET", Headers: []string{"User-Agent"}}, "msg_1"},
	} {
		e := start(t, c.o)
		e.do("POST", "/", event, signed(t, c.o.SigningScheme, secret, storedhttp.VerifiedID, "chosen")...)
		r, err := storedhttp.Decode([]byte(e.log.take()[0]))
		if err != nil {
			t.Fatal(err)
		}
		_, failure := signing.Named(c.o.SigningScheme).Claim(r.Header)
		if r.Header.Get(storedhttp.VerifiedID) != c.want || failure != nil || string(r.Body) != event {
			t.Errorf("%+v: stored %+v", c.o, r)
		}
	}
}

func TestSecretsRotateWithoutAReload(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("the old words of ours")
	e := start(t, Options{SigningScheme: "github", SigningSecretFile: file})
	for _, step := range []struct {
		text      string
		old, next int
	}{
		{"the old words of ours", 200, 401},
		{"\ufeffthe old words of ours \r\n\r\nthe next words of ours\r\n", 200, 200},
		{"the next words of ours\n", 401, 200},
		{"\n", 401, 200},
	} {
		write(step.text)
		wants := map[string]int{"the next words of ours": step.next, "old": 401, "the old words of ours": step.old}
		for _, secret := range []string{"the next words of ours", "old", "the old words of ours"} { // a refusal makes the source check its file
			want := wants[secret]
			if got := e.do("POST", "/", event, signed(t, "github", secret)...); got.status != want {
				t.Errorf("%q, signed with %q: got %d, want %d", step.text, secret, got.status, want)
			}
		}
	}
}

func TestAnEmptiedFileClosesTheSource(t *testing.T) {
	const secret = "the words of our choice"
	file := filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		earlier := time.Now().Add(-time.Minute)
		if err := errors.Join(os.WriteFile(file, []byte(text), 0o600), os.Chtimes(file, earlier, earlier)); err != nil {
			t.Fatal(err)
		}
	}
	for _, o := range []Options{{TokenFile: file}, {SigningScheme: "github", SigningSecretFile: file}} {
		write(secret)
		e := start(t, o)
		want := func(when string, status int) {
			t.Helper()
			e.do("POST", "/", event, signed(t, "github", "wrong")...) // A refusal makes the source check its file.
			got := e.do("POST", "/", event, signed(t, "github", secret, "Authorization", "Bearer "+secret)...)
			if got.status != status {
				t.Errorf("%+v, %s: got %d, want %d", o, when, got.status, status)
			}
		}
		want("at first", 200)
		write("\n")
		want("emptied", 503)
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		want("emptied and deleted", 503)
		write(secret)
		want("restored", 200)
	}
}

func TestSigningOptionsAreChecked(t *testing.T) {
	t.Setenv("SECRET", "no base64!")
	for want, o := range map[string]Options{
		"signing_scheme: needs":        {SigningScheme: "standard"},
		`signing_scheme: "twilio"`:     {SigningScheme: "twilio", SigningSecretEnv: "SECRET"},
		"signing_header: needs":        {SigningHeader: "X-Sig"},
		"signing_header: cannot be":    {SigningHeader: "X-Sig", SigningScheme: "github", SigningSecretEnv: "SECRET"},
		"signing_header: is not":       {SigningHeader: "X-Sig: ", SigningSecretEnv: "SECRET"},
		"signing_header: Cookie":       {SigningHeader: "cookie", SigningSecretEnv: "SECRET"},
		"signing_secret_env: secret 1": {SigningSecretEnv: "SECRET"},
		"signing_secret_file: ":        {SigningSecretFile: filepath.Join(t.TempDir(), "missing")},
	} {
		o.Listen = "127.0.0.1:0"
		if _, err := New(o, nil); err == nil || !strings.Contains(err.Error(), "source.http."+want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if err := (&Options{Listen: ":8001", SigningSecretFile: "secret"}).Check(); err != nil {
		t.Errorf("a signature does not count as authentication: %v", err)
	}
}

func TestAPlainSignatureIsVerifiedAndStored(t *testing.T) {
	t.Setenv("SECRET", "any words")
	e := start(t, Options{SigningHeader: "linear-signature", SigningSecretEnv: "SECRET", Headers: []string{"User-Agent"}})
	signature := strings.TrimPrefix(signed(t, "github", "any words")[1], "sha256=")
	for body, want := range map[string]int{event: 200, event + " ": 401} {
		if got := e.do("POST", "/", body, "Linear-Signature", signature); got.status != want {
			t.Errorf("%q: got %d %s, want %d", body, got.status, got.body, want)
		}
	}
	if stored := e.log.take(); len(stored) != 1 || !strings.Contains(stored[0], signature) {
		t.Errorf("stored %q", stored)
	}
}

func TestOnlySlacksVerifiedChallengeIsAnswered(t *testing.T) {
	const challenge = `{"token":"t","challenge":"<3eZbrw1a>","type":"url_verification"}`
	t.Setenv("SECRET", "s")
	for _, c := range []struct {
		scheme, secret, body string
		status               int
		isAnswered           bool
	}{
		{"slack", "s", challenge, 200, true},
		{"slack", "wrong", challenge, 401, false},
		{"slack", "s", strings.Replace(challenge, "url_verification", "event_callback", 1), 200, false},
		{"slack", "s", "payload=" + challenge, 200, false},
		{"stripe", "s", challenge, 200, false},
	} {
		e := start(t, Options{SigningScheme: c.scheme, SigningSecretEnv: "SECRET"})
		got := e.do("POST", "/", c.body, signedBody(t, c.scheme, c.secret, c.body)...)
		isAnswered := got.body == "<3eZbrw1a>" && strings.HasPrefix(got.header.Get("Content-Type"), "text/plain")
		if got.status != c.status || isAnswered != c.isAnswered || (len(e.log.take()) == 1) != (c.status == 200) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
