package brokerd

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/secrettest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/weida"
)

const withEverySecret = `
broker = {data_dir = "{dir}/d", listen = ["127.0.0.1:0"]}
admin.listen = ""
trust.ca_file = "{dir}/ca"
web = {listen = ["{web}"], cert_file = "{dir}/cert", key_file = "{dir}/key"}
[[queue]]
path = "/q"
[[connector]]
name = "c"
queue = "/q"
to = "mqtt+tls://u@{mqtt}/topic"
password_file = "{dir}/password"
ca_file = "{dir}/ca"
cert_file = "{dir}/cert"
key_file = "{dir}/key"
`

func TestEverySecretCanBeRotated(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, web := t.TempDir(), testaddr.Reserve(t)
	must(os.Chmod(dir, 0o700))
	mount := func(ca *sinktest.Authority, password string) {
		cert, key := ca.Issue(t, "broker")
		secrettest.Mount(t, dir,
			map[string]string{"ca": string(ca.PEM), "cert": string(cert), "key": string(key), "password": password})
	}
	old, fresh := sinktest.NewAuthority(t, "old"), sinktest.NewAuthority(t, "fresh")
	mount(old, "first-secret")
	mqtt, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(err)
	defer mqtt.Close()
	must(mqtt.SetDeadline(time.Now().Add(2 * time.Minute)))

	source := setting.Source{File: filepath.Join(dir, "b.toml")}
	text := strings.NewReplacer("{dir}", dir, "{web}", web, "{mqtt}", mqtt.Addr().String()).Replace(withEverySecret)
	must(os.WriteFile(source.File, []byte(text), 0o600))
	var c Config
	loaded := setting.Load(&c, source)
	must(loaded.Err())
	for _, v := range secrettest.Declared(loaded) {
		if v.Origin == "default" {
			t.Errorf("the test does not rotate %s", v.Key)
		}
	}

	out, printed := io.Pipe()
	go func() { printed.CloseWithError(Run(t.Context(), c, printed, slog.New(slog.DiscardHandler))) }()
	t.Cleanup(func() {
		_, err := io.ReadAll(out)
		must(err)
	})
	var urls []string
	for lines := bufio.NewReader(out); len(urls) < 3; { // QUIC, the Web and the socket
		line, err := lines.ReadString('\n')
		must(err)
		urls = append(urls, strings.TrimSpace(line))
	}
	takesOnly := func(good, bad *sinktest.Authority) {
		t.Helper()
		must(connectAs(t, good, urls[0]))
		if connectAs(t, bad, urls[0]) == nil {
			t.Error("a client of the other authority is accepted")
		}
		conn, err := tls.Dial("tcp", web, &tls.Config{RootCAs: good.Pool()})
		must(err)
		conn.Close()
	}
	takesOnly(old, fresh)
	awaitLogin(t, mqtt, old, "first-secret")

	secrettest.Mount(t, dir, nil)
	takesOnly(old, fresh)

	mount(fresh, "other-secret")
	takesOnly(fresh, old)
	awaitLogin(t, mqtt, fresh, "other-secret")
}

// connectAs connects to a queue with a certificate from ca.
func connectAs(t *testing.T, ca *sinktest.Authority, url string) error {
	id, err := weida.IdentityFromPEM(ca.Issue(t, "client"))
	if err != nil {
		t.Fatal(err)
	}
	runtime, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer runtime.Shutdown()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return runtime.Requester(weida.ClientTLS{Identity: id}).Connect(ctx, url)
}

// awaitLogin closes connections until one has a certificate from ca and sends the password.
func awaitLogin(t *testing.T, l net.Listener, ca *sinktest.Authority, password string) {
	t.Helper()
	l = tls.NewListener(l, &tls.Config{
		Certificates: []tls.Certificate{ca.Pair(t, "server")}, ClientCAs: ca.Pool(),
		ClientAuth: tls.RequireAndVerifyClientCert,
	})
	for {
		conn, err := l.Accept()
		if err != nil {
			t.Fatalf("no login with %s: %v", password, err)
		}
		var head [2]byte // the type and length of a short MQTT packet; after an error the packet is empty
		_, _ = io.ReadFull(conn, head[:])
		packet, _ := io.ReadAll(io.LimitReader(conn, int64(head[1])))
		conn.Close()
		if bytes.Contains(packet, []byte(password)) {
			return
		}
	}
}
