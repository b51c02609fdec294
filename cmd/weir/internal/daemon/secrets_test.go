package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/secrettest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/weida"
)

// secrets is one version of all the files that a rotation replaces.
type secrets struct {
	files map[string]string
	peer  *tls.Config // for a client or a server that has this version
	text  string      // the token or password
	nkey  string      // the public one
}

func newSecrets(t *testing.T, text string) *secrets {
	ca := sinktest.NewAuthority(t, text)
	cert, key := ca.Issue(t, "weir")
	user, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	seed, _ := user.Seed() // a new pair has both
	public, _ := user.PublicKey()
	const block = "-----BEGIN %[1]s-----\n%[2]s\n------END %[1]s------\n"
	return &secrets{
		text: text, nkey: public,
		files: map[string]string{
			"text": text + "\n", "ca": string(ca.PEM), "cert": string(cert), "key": string(key), "nkey": string(seed),
			"creds": fmt.Sprintf(block, "NATS USER JWT", text) + fmt.Sprintf(block, "USER NKEY SEED", seed),
		},
		peer: &tls.Config{
			Certificates: []tls.Certificate{ca.Pair(t, "peer")}, RootCAs: ca.Pool(), ClientCAs: ca.Pool(),
			SessionTicketsDisabled: true,
		},
	}
}

// rotation is a section of the configuration with secrets.
type rotation struct {
	section  string
	settings string // separated by semicolons
	// For a sink, greet is its server, and login is what that must receive.
	greet greeting
	login func(*secrets) string
}

// urlsInFiles has the content of each sink's url_file.
var urlsInFiles = map[string]string{
	"sink.http":       "https://u:SECRET@ADDRESS/",
	"sink.otlp":       "https://u:SECRET@ADDRESS",
	"sink.kafka":      "kafka://u:SECRET@ADDRESS/t",
	"sink.nats":       "tls://u:SECRET@ADDRESS",
	"sink.postgres":   "postgres://u:SECRET@ADDRESS/d?sslmode=verify-full",
	"source.outbox":   "postgres://u:SECRET@ADDRESS/d?sslmode=verify-full",
	"sink.mysql":      "mysql://u:SECRET@ADDRESS/d",
	"sink.clickhouse": "clickhouse://u:SECRET@ADDRESS/d",
}

func rotations() []rotation {
	text := func(s *secrets) string { return s.text }
	basic := func(s *secrets) string { return base64.StdEncoding.EncodeToString([]byte("u:" + s.text)) }
	const (
		certs    = "ca_file='DIR/ca';cert_file='DIR/cert';key_file='DIR/key';"
		token    = "token_file='DIR/text';"
		password = "password_file='DIR/text';"
		header   = "header_files={X-Key='DIR/text'};"
		oauth    = "oauth_token_url='http://TOKENS';oauth_client_id='u';oauth_client_secret_file='DIR/text';"
		aws      = "aws_access_key='K';aws_secret_key_file='DIR/text';aws_session_token_file='DIR/text';"
		https    = certs + "url='https://ADDRESS';"
		urlFile  = certs + "url_file='DIR/url';"
		nats     = certs + "url='tls://ADDRESS';subject='s';"
		outbox   = "done='delete';"
		kafka    = certs + "brokers='ADDRESS';topic='t';"
		s3       = "endpoint='https://ADDRESS';bucket='bucket';region='eu-west-1';access_key='K';ca_file='DIR/ca';"
	)
	return []rotation{
		{section: "source.http", settings: certs + token + "listen='ADDRESS'"},
		{section: "source.otlp", settings: certs + token + "listen=['ADDRESS']"},
		{section: "source.weida", settings: "ca_file='DIR/ca';listen=['ADDRESS']"},
		{section: "listener.tls", settings: certs + "listen='ADDRESS'"},
		{"sink.http", https + token, greetTLS, text},
		{"sink.http", https + header, greetTLS, text},
		{"sink.http", https + password + "username='u'", greetTLS, basic},
		{"sink.http", https + oauth, greetTLS, basic},
		// Of the AWS secrets, the server sees the session token. It does not verify the signature.
		{"sink.http", https + aws + "aws_service='es';aws_region='eu-west-1'", greetTLS, text},
		{"sink.s3", s3 + "secret_key_file='DIR/text';session_token_file='DIR/text'", greetTLS, text},
		{"sink.kafka", kafka + aws + "sasl='aws-msk-iam'", greetKafka, text},
		{"sink.kafka", kafka + password + "sasl='plain';username='u'", greetKafka, text},
		{"sink.kafka", kafka + token + "sasl='oauthbearer'", greetKafka, text},
		{"sink.kafka", kafka + oauth + "sasl='oauthbearer'", greetKafka, basic},
		{"sink.otlp", https + token + "protocol='http/protobuf'", greetTLS, text},
		{"sink.otlp", https + password + "username='u'", greetTLS, basic},
		{"sink.otlp", https + oauth, greetTLS, basic},
		{"sink.otlp", https + aws + "aws_service='logs';aws_region='eu-west-1'", greetTLS, text},
		{"sink.otlp", https + header + "protocol='http/protobuf'", greetTLS, text},
		{"sink.otlp", https + "protocol='grpc'", greetHTTP2, func(*secrets) string { return "PRI * HTTP/2.0" }},
		{"sink.nats", nats + token, greetNATS, text},
		{"sink.nats", nats + password + "username='u'", greetNATS, text},
		{"sink.nats", nats + "credentials_file='DIR/creds'", greetNATS, text},
		{"sink.nats", nats + "nkey_file='DIR/nkey'", greetNATS, func(s *secrets) string { return s.nkey }},
		{"sink.postgres", certs + password + "url='postgres://u@ADDRESS/d?sslmode=verify-full'", greetPostgres, text},
		{"sink.mysql", certs + password + "url='mysql://u@ADDRESS/d'", greetMySQL, text},
		{"sink.clickhouse", certs + password + "url='clickhouse://u@ADDRESS/d'", greetTLS, text},
		{"sink.http", urlFile, greetTLS, basic},
		{"sink.otlp", urlFile + "protocol='http/protobuf'", greetTLS, basic},
		{"sink.kafka", urlFile + "sasl='plain'", greetKafka, text},
		{"sink.nats", urlFile + "subject='s'", greetNATS, text},
		{"sink.postgres", urlFile, greetPostgres, text},
		{"source.outbox", outbox + certs + password + "url='postgres://u@ADDRESS/d'", greetPostgres, text},
		{"source.outbox", outbox + urlFile, greetPostgres, text},
		{"sink.mysql", urlFile, greetMySQL, text},
		{"sink.clickhouse", urlFile, greetTLS, text},
	}
}

func TestEverySecretCanBeRotated(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_REGION", "eu-west-1")
	for _, v := range secrettest.Declared(setting.Load(new(config.Config), setting.Source{})) {
		rotated := slices.ContainsFunc(rotations(), func(r rotation) bool {
			name, inSection := strings.CutPrefix(v.Key, r.section+".")
			return inSection && strings.Contains(";"+r.settings, ";"+name+"=")
		})
		// No server receives the secret key in this URL. The sink reads it as it reads secret_key_file.
		rotated = rotated || v.Key == "sink.s3.url_file"
		// The bucket is no sink: see TestTheAuthoritiesCanBeRotated in engine/handoff/s3bucket.
		rotated = rotated || v.Key == "handoff.ca_file"
		// A sender does not present this one: see TestSecretsRotateWithoutAReload.
		rotated = rotated || v.Key == "source.http.signing_secret_file"
		rotated = rotated || v.Key == "sink.http.signing_secret_file" // no server receives it; see webhooks_test.go
		if !rotated && v.Key != "wab.key_file" {                      // the log's keys change only by a reload, which may refuse them
			t.Errorf("no case rotates %s", v.Key)
		}
	}
	old, fresh := newSecrets(t, "first-secret"), newSecrets(t, "other-secret")
	for _, r := range rotations() {
		t.Run(r.section, func(t *testing.T) {
			dir := t.TempDir()
			secrettest.Mount(t, dir, old.files)
			r.settings = strings.NewReplacer("DIR", dir, ";", "\n").Replace(r.settings)
			if r.greet == nil {
				r.testListener(t, dir, old, fresh)
			} else {
				r.testSink(t, dir, old, fresh)
			}
		})
	}
}

func (r rotation) load(t *testing.T, flags map[string]string, addresses *strings.Replacer) config.Config {
	file := filepath.Join(t.TempDir(), "weir.toml")
	if err := os.WriteFile(file, []byte("["+r.section+"]\n"+addresses.Replace(r.settings)), 0o600); err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(setting.Source{File: file, Flags: flags})
	if err != nil && strings.Contains(err.Error(), "left out of this build") {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// testSink has one sink log in to a server that takes only the old secrets, and then only the fresh ones.
func (r rotation) testSink(t *testing.T, dir string, old, fresh *secrets) {
	type phase struct {
		*secrets
		loggedIn func()
	}
	var current atomic.Pointer[phase]
	current.Store(&phase{old, func() {}})
	server := func(greet greeting) string {
		return serveLogins(t, func(conn net.Conn) {
			p := current.Load()
			conf := p.peer.Clone()
			if strings.Contains(r.settings, "cert_file") {
				conf.ClientAuth = tls.RequireAndVerifyClientCert
			}
			// An OAuth client's second try has the secret in the body.
			if readUntil(greet(conn, conf), r.login(old), r.login(fresh), "client_secret=") == r.login(p.secrets) {
				p.loggedIn()
			}
		})
	}
	plain := func(conn net.Conn, _ *tls.Config) net.Conn { return conn }
	address := server(r.greet)
	mount := func(s *secrets) {
		files := maps.Clone(s.files)
		files["url"] = strings.NewReplacer("ADDRESS", address, "SECRET", s.text).Replace(urlsInFiles[r.section])
		secrettest.Mount(t, dir, files)
	}
	mount(old)
	addresses := strings.NewReplacer("ADDRESS", address, "TOKENS", server(plain))
	open := r.openSink
	if r.section == "source.outbox" {
		open = r.openOutbox
	}
	attempt := open(t, addresses)
	backoff := time.NewTicker(10 * time.Millisecond) // a sink makes one attempt, and leaves retries to the drain
	defer backoff.Stop()
	for _, s := range []*secrets{old, fresh} {
		mount(s)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		current.Store(&phase{s, cancel})
		reason := ""
		for ctx.Err() == nil {
			reason = attempt(ctx)
			<-backoff.C
		}
		cancel()
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.Fatalf("no login with %s: %s", s.text, reason)
		}
	}
}

// openSink returns a function that tries to deliver, and returns why it has failed.
func (r rotation) openSink(t *testing.T, addresses *strings.Replacer) func(context.Context) string {
	cfg := r.load(t, map[string]string{"sink.type": strings.TrimPrefix(r.section, "sink.")}, addresses)
	sink, err := cfg.Sink.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sink.Close() })
	batch := sinktest.BatchOf("{}")
	if r.section == "sink.otlp" {
		batch.Records[0].Payload, err = storedhttp.Encode(&storedhttp.Request{
			Method: http.MethodPost, Target: "/v1/logs", Body: []byte("\x0a\x04\x12\x02\x12\x00"), // one empty log
			Header: http.Header{"Content-Type": {"application/x-protobuf"}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return func(ctx context.Context) string { return sink.Deliver(ctx, batch)[0].Reason }
}

// openOutbox is like openSink for a daemon, which tries to log in by itself.
func (r rotation) openOutbox(t *testing.T, addresses *strings.Replacer) func(context.Context) string {
	cfg := r.load(t, map[string]string{
		"wab.dir": filepath.Join(t.TempDir(), "d"), "wab.segment_bytes": "1MiB", "admin.listen": "", "sink.type": "discard",
	}, addresses)
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return func(context.Context) string { return d.Status(true).Sources[1].Outbox.Problem }
}

// testListener checks that a running daemon takes the secrets that are in its files, and no others.
func (r rotation) testListener(t *testing.T, dir string, old, fresh *secrets) {
	address := testaddr.Reserve(t)
	cfg := r.load(t, map[string]string{
		"wab.dir": filepath.Join(t.TempDir(), "d"), "wab.segment_bytes": "1MiB", "admin.listen": "",
		"sink.type": "http", "sink.http.format": "request",
		"sink.http.url": "http://" + serveLogins(t, func(net.Conn) {}),
	}, strings.NewReplacer("ADDRESS", address))
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- d.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	send := post
	if r.section == "listener.tls" {
		send = push
	}
	if r.section == "source.weida" {
		send = func(_ string, conf *tls.Config, _ string) error { return forward(t, d.Status(true).Hubs[0].URL, conf) }
	}
	takesOnly := func(good, bad *secrets) {
		t.Helper()
		if err := send(address, good.peer, good.text); err != nil {
			t.Errorf("%s is refused: %v", good.text, err)
		}
		wrongCert := &tls.Config{RootCAs: good.peer.RootCAs, Certificates: bad.peer.Certificates}
		if send(address, wrongCert, good.text) == nil {
			t.Errorf("the certificate of %s is accepted", bad.text)
		}
		if strings.Contains(r.settings, "token_file") && send(address, good.peer, bad.text) == nil {
			t.Errorf("the token %s is accepted", bad.text)
		}
	}
	takesOnly(old, fresh)

	withoutToken := maps.Clone(old.files)
	delete(withoutToken, "text")
	secrettest.Mount(t, dir, withoutToken)
	takesOnly(old, fresh)

	secrettest.Mount(t, dir, nil)
	keepsLastCA := r.section == "source.weida" // as the broker does
	if accepted := send(address, old.peer, old.text) == nil; accepted != keepsLastCA {
		t.Errorf("without the authority's file, a client is accepted: %v", accepted)
	}

	secrettest.Mount(t, dir, fresh.files)
	takesOnly(fresh, old)
}

func post(address string, conf *tls.Config, token string) error {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}}
	resp, err := client.Post("https://u:"+token+"@"+address+"/v1/logs", "application/json", strings.NewReader("{}"))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// push connects as a producer with nothing to send. A refusal arrives as a TLS alert.
func push(address string, conf *tls.Config, _ string) error {
	conn, err := tls.Dial("tcp", address, conf)
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.CloseWrite(); err != nil {
		return err
	}
	_, err = io.ReadAll(conn)
	return err
}

// forward sends a hub one message.
func forward(t *testing.T, url string, conf *tls.Config) error {
	key, _ := x509.MarshalPKCS8PrivateKey(conf.Certificates[0].PrivateKey)
	id, err := weida.IdentityFromPEM(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: conf.Certificates[0].Certificate[0]}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	if err != nil {
		t.Fatal(err)
	}
	rt, _ := weida.NewRuntime(weida.Options{})
	defer rt.Shutdown()
	edge := rt.Requester(weida.ClientTLS{Identity: id})
	if err := edge.Connect(t.Context(), url); err != nil {
		return err
	}
	_, err = edge.Request(t.Context(), weida.Meta{}, []byte("{}"))
	return err
}
