//go:build linux || darwin

package web

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/internal/test/relay"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
)

// webBroker is a broker with the queue /q, whose addresses survive a restart.
type webBroker struct {
	*weidatest.Process
	t                *testing.T
	file, key        string
	quic, web, plain string // host:port
	socket           string // address of the queue
}

// startWebBroker starts a broker. settings begins within [web], and must end within the queue's table.
func startWebBroker(t *testing.T, settings string) *webBroker {
	dir := t.TempDir()
	b := &webBroker{
		t: t, file: filepath.Join(dir, "broker.toml"), quic: testaddr.Reserve(t), web: testaddr.Reserve(t),
		plain: testaddr.Reserve(t),
	}
	weidatest.Succeed(t, os.WriteFile(b.file, fmt.Appendf(nil,
		"[broker]\ndata_dir = %q\nlisten = [%q]\n[admin]\nlisten = \"\"\n"+
			"[web]\nlisten = [%q]\nlisten_plain = [%q]\n%s", dir, b.quic, b.web, b.plain, settings), 0o600))
	b.start()
	return b
}

const openQueue = "[trust]\nanybody = true\n[[queue]]\npath = \"/q\"\n"

func (b *webBroker) start() {
	b.Process = weidatest.Start(b.t, nil, nil, "broker", "run", "--config", b.file)
	urls := strings.Fields(b.AwaitText(b.Out, func(s string) bool { return strings.Count(s, "\n") == 3 }))
	b.key, _, _ = strings.Cut(strings.TrimPrefix(urls[0], "weida://"), "@")
	if b.socket = urls[1]; urls[2] != b.via(b.web) {
		b.t.Fatalf("the broker printed %q", urls)
	}
}

// via returns the web address of the queue at a host and port.
func (b *webBroker) via(authority string) string { return "web://" + b.key + "@" + authority + "/q" }

// writeCertificate writes a new certificate and its key into one file.
func writeCertificate(t *testing.T, file string) *weida.Identity {
	id, err := weida.GenerateIdentity("127.0.0.1")
	weidatest.Succeed(t, err)
	weidatest.Succeed(t, os.WriteFile(file, id.PEM(), 0o600))
	return id
}

// startNginx runs nginx with the location block of the manual, and returns its address.
func startNginx(t *testing.T, upstream string) string {
	program, err := exec.LookPath("nginx")
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/nginx")
	}
	launchtest.Missing(t, err)
	location := markdown.Read(t, "../../../../docs/weida/web.md").Code("nginx")[0]
	dir, addr := t.TempDir(), testaddr.Reserve(t)
	writeCertificate(t, filepath.Join(dir, "tls.pem"))
	weidatest.Succeed(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, `daemon off; master_process off; pid pid;
		events {} http { access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t;
		uwsgi_temp_path t; scgi_temp_path t;
		server { listen %s ssl; ssl_certificate tls.pem; ssl_certificate_key tls.pem; %s } }`,
		addr, strings.ReplaceAll(location, "127.0.0.1:8080", upstream)), 0o600))
	nginx := launchtest.Start(t, exec.Command(program, "-p", dir, "-c", "nginx.conf", "-e", "stderr"))
	nginx.Await("nginx", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	return addr
}

func TestKeysAndRightsHoldThroughNginx(t *testing.T) {
	dirs, keys := map[string]string{}, map[string]string{}
	for _, name := range []string{"writer", "reader", "stranger"} {
		dirs[name] = filepath.Join(t.TempDir(), name)
		keys[name] = strings.TrimSpace(weidatest.Run(t, nil, "identity", "--identity", dirs[name]).Out)
	}
	b := startWebBroker(t, fmt.Sprintf("[trust]\nclients = [%q, %q]\n[[queue]]\npath = \"/q\"\npublish = [%[1]q]\n"+
		"consume = [%[2]q]\n", keys["writer"], keys["reader"]))
	url, body := b.via(startNginx(t, b.plain)), strings.Repeat("x", 3<<20)
	publish := func(name string) weidatest.Result {
		return weidatest.Run(t, strings.NewReader(body), "request", url, "--framing", "raw", "--identity", dirs[name])
	}
	consume := func(name string) weidatest.Result {
		return weidatest.Run(t, nil, "sub", url, "--queue", "--count", "1", "--identity", dirs[name])
	}
	publish("stranger").Want(t, 1, "", "bad certificate")
	publish("reader").Want(t, 1, "", "may not publish")
	publish("writer").Want(t, 0, "", "")
	consume("writer").Want(t, 1, "", "may not consume")
	consume("reader").Want(t, 0, body+"\n", "")
	b.MustStop()
	publish("writer").Want(t, 1, "", "answered 502")
}

func TestClientsUseTheProxyOfTheEnvironment(t *testing.T) {
	b := startWebBroker(t, openQueue)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") != "Basic YWRhOnNlY3JldA==" || r.Host != "broker.test:443" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		far, err := net.Dial("tcp", b.web)
		if err != nil {
			t.Error(err)
			return
		}
		defer far.Close()
		near, _, _ := http.NewResponseController(w).Hijack()
		defer near.Close()
		fmt.Fprint(near, "HTTP/1.1 200 OK\r\n\r\n")
		go io.Copy(far, near)
		_, _ = io.Copy(near, far)
	}))
	defer proxy.Close()
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "")
	t.Setenv("HTTPS_PROXY", "http://ada:secret@"+proxy.Listener.Addr().String())
	url := b.via("broker.test:443") // only the proxy knows this name
	weidatest.Run(t, strings.NewReader("a\nb\n"), "send", url).Want(t, 0, "", "2 were accepted")
	weidatest.Run(t, nil, "sub", url, "--queue", "--count", "2").Want(t, 0, "a\nb\n", "")
	t.Setenv("HTTPS_PROXY", proxy.URL)
	weidatest.Run(t, strings.NewReader("c\n"), "send", url).Want(t, 1, "",
		"through the proxy "+proxy.Listener.Addr().String()+": Proxy Authentication Required")
}

func TestTheHTTPSCertificateCanBeRenewed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tls.pem")
	first := writeCertificate(t, file)
	b := startWebBroker(t, fmt.Sprintf("cert_file = %q\nkey_file = %[1]q\n%s", file, openQueue))
	presents := func(age time.Duration, id *weida.Identity) {
		t.Helper()
		weidatest.Succeed(t, os.Chtimes(file, time.Time{}, time.Now().Add(-age)))
		conf, err := weida.ClientTLS{}.Config(weida.Address{}.WithPin(id.Fingerprint()))
		weidatest.Succeed(t, err)
		conn, err := tls.Dial("tcp", b.web, conf)
		weidatest.Succeed(t, err)
		conn.Close()
		weidatest.Run(t, nil, "request", b.via(b.web), "--data", "x").Want(t, 0, "\n", "")
	}
	weidatest.Succeed(t, os.WriteFile(file, []byte("half written"), 0o600))
	presents(2*time.Hour, first)
	presents(time.Hour, writeCertificate(t, file))
}

func TestTokenFiles(t *testing.T) {
	testtier.Smoke(t)
	file := filepath.Join(t.TempDir(), "token")
	created := weidatest.Run(t, nil, "token", file)
	token, err := os.ReadFile(file)
	if weidatest.Succeed(t, err); !strings.HasPrefix(created.Out, "sha256:") {
		t.Fatalf("got %+v", created)
	}
	for _, saved := range []string{"%s", "%s\r\n", "\ufeff%s\n\n"} {
		weidatest.Succeed(t, os.WriteFile(file, fmt.Appendf(nil, saved, strings.TrimSpace(string(token))), 0o600))
		weidatest.Run(t, nil, "token", file).Want(t, 0, created.Out, "")
	}
	weidatest.Succeed(t, os.WriteFile(file, []byte("password\n"), 0o600))
	weidatest.Run(t, nil, "token", file).Want(t, 1, "", "is not a token")
}

// firewall relays UDP to a server, unless it is blocked.
type firewall struct {
	relay.Link
	addr string
}

func startFirewall(t *testing.T, server string) *firewall {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	weidatest.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	f := &firewall{addr: conn.LocalAddr().String()}
	go f.UDP(conn, server)
	return f
}

// forwarding is a weir that sends to a broker, and a producer that pushes to it until stop is called.
type forwarding struct {
	*launchtest.Weir
	sent ledger.Sent
	stop func()
}

// forward starts weir with the sink's addresses. Each record is its number between prefix and a dot.
func forward(t *testing.T, prefix string, urls ...string) *forwarding {
	f := &forwarding{Weir: launchtest.NewWeir(t, t.TempDir())}
	f.Args = append(f.Args, "--sink", "weida", "--sink-url", strings.Join(urls, ","))
	f.Start()
	ctx, cancel := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		c := weir.New(weir.Options{Path: f.Socket})
		defer c.Close()
		for n, pace := 0, time.Tick(10*time.Millisecond); ctx.Err() == nil; n++ {
			record := fmt.Sprintf("%s%d.", prefix, n)
			if f.sent.Send(record); c.Push(context.Background(), weir.Durable, []byte(record)) == nil {
				f.sent.Ack(record, "")
			}
			<-pace
		}
	})
	f.stop = func() {
		cancel()
		producer.Wait()
	}
	t.Cleanup(f.stop)
	return f
}

// balance stops the producer, waits for its records among the lines that output returns, and checks the ledger.
func (f *forwarding) balance(t *testing.T, output func() string) {
	f.stop()
	var r ledger.Result
	defer func() { t.Log(r) }()
	launchtest.Until(t, "every acked record", func() bool {
		var arrived ledger.Arrived
		for line := range strings.Lines(output()) {
			if record, whole := strings.CutSuffix(line, "\n"); whole {
				arrived.Deliver(record, ledger.Delivery{})
			}
		}
		r = ledger.Balance(&f.sent, &arrived)
		return len(r.Lost) == 0
	})
	weidatest.Succeed(t, r.Err())
}

func TestWeirUsesTCPWhileUDPIsBlocked(t *testing.T) {
	testtier.Full(t)
	b := startWebBroker(t, openQueue)
	udp := startFirewall(t, b.quic)
	udp.Blocked.Store(true)
	consumer := weidatest.Start(t, nil, nil, "sub", "--queue", b.via(b.web))
	f := forward(t, "", "weida://"+b.key+"@"+udp.addr+"/q", b.via(b.web))
	flows := func(overTCP bool) {
		t.Helper()
		launchtest.Until(t, fmt.Sprint("the status to say TCP: ", overTCP), func() bool {
			status, _ := f.Command("status").Output()
			return len(status) > 0 && strings.Contains(string(status), "records go over TCP") == overTCP
		})
		last := fmt.Sprintf("\n%d.\n", f.sent.AckedCount()+50)
		consumer.AwaitText(consumer.Out, weidatest.Contains(last))
	}
	kill := func() {
		b.Kill()
		b.start()
	}
	flows(true)
	f.AwaitText(f.Log, weidatest.Contains("Delivery is using its fallback"))
	kill()
	flows(true)
	udp.Blocked.Store(false)
	flows(false)
	f.AwaitText(f.Log, weidatest.Contains(`"a condition has ended" condition=sink_fallback`))
	udp.Blocked.Store(true) // with records in flight
	flows(true)
	kill()
	flows(true)
	f.balance(t, consumer.Out.String)
}
