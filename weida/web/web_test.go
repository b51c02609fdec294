package web

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/web/internal/mux"
)

const (
	goodToken = "EXAMPLEEXAMPLEEXAMPLE234567"
	page      = "https://app.example.com"
)

func newRuntime(t *testing.T, o weida.Options) *weida.Runtime {
	o.DialWeb = Dial
	rt := must(weida.NewRuntime(o))
	t.Cleanup(func() { _ = rt.Shutdown() })
	return rt
}

// site is a server that answers at /who with the peer's identity, and publishes at /news.
type site struct {
	*weida.Binding
	rt   *weida.Runtime
	id   *weida.Identity
	news *weida.Publisher
}

func newSite(t *testing.T, limits weida.Options, trust *weida.Trust, o Options) *site {
	s := &site{rt: newRuntime(t, limits), id: must(weida.GenerateIdentity())}
	l := s.rt.Listener()
	s.news = must(l.Publisher("/news"))
	go must(l.Replier("/who")).Serve(context.Background(), func(ctx context.Context, r *weida.IncomingRequest) error {
		return r.Respond(ctx, weida.Meta{}, []byte(r.Body().Peer().String()))
	})
	s.Binding = must(Bind(l, "127.0.0.1:0", weida.ServerTLS{Identity: s.id, ClientTrust: trust}, o))
	return s
}

func who(t *testing.T, address string, conf weida.ClientTLS) (string, error) {
	r := newRuntime(t, weida.Options{}).Requester(conf)
	if err := r.Connect(t.Context(), address); err != nil {
		return "", err
	}
	reply, err := r.Request(t.Context(), weida.Meta{}, nil)
	if err != nil {
		return "", err
	}
	name, err := reply.Collect(100)
	return string(name), err
}

// browse connects to a plain binding as a browser does.
func (s *site) browse(t *testing.T, origin, token string) (*mux.Link, error) {
	ws, _, err := websocket.Dial(t.Context(), "ws://"+s.Addr().String()+socketPath, &websocket.DialOptions{
		Subprotocols: []string{protocolPlain}, HTTPHeader: http.Header{"Origin": {origin}},
	})
	if err != nil {
		return nil, err
	}
	config := linkConfig(&weida.Options{Limits: weida.Limits{MaxConcurrentUniStreams: 9}}, true)
	link, err := mux.Dial(websocket.NetConn(context.Background(), ws, websocket.MessageBinary), config,
		transport.Info{}, token)
	if err == nil {
		t.Cleanup(func() { link.Close(0, "") })
	}
	return link, err
}

func wantText(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Errorf("got %v, want %q", err, part)
	}
}

func TestKeysAreProvedThroughAProxyThatEndsTLS(t *testing.T) {
	friend, stranger := must(weida.GenerateIdentity()), must(weida.GenerateIdentity())
	s := newSite(t, weida.Options{}, new(weida.TrustPins(friend.Fingerprint())), Options{Plain: true})
	back := &url.URL{Scheme: "http", Host: s.Addr().String()}
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(back))
	defer front.Close()
	at := func(id *weida.Identity) string { return fmt.Sprintf("web://%v@%v/who", id, front.Listener.Addr()) }

	if name, err := who(t, at(s.id), weida.ClientTLS{Identity: friend}); name != friend.String() {
		t.Errorf("got %q, %v", name, err)
	}
	if _, err := who(t, at(s.id), weida.ClientTLS{Identity: stranger}); !errors.Is(err, weida.ErrTLS) {
		t.Errorf("a stranger: %v", err)
	}
	_, err := who(t, at(s.id), weida.ClientTLS{})
	wantText(t, err, "present a key or a token")
	_, err = who(t, at(stranger), weida.ClientTLS{Identity: friend})
	if e, ok := errors.AsType[*weida.UntrustedError](err); !ok || e.Fingerprint != s.id.Fingerprint() {
		t.Errorf("another server: %v", err)
	}
	_ = s.Close()
	_, err = who(t, at(s.id), weida.ClientTLS{Identity: friend})
	if wantText(t, err, "answered 502"); !errors.Is(err, weida.ErrTransport) {
		t.Errorf("%v would end the redialling", err)
	}
}

func TestHTTPSHasItsOwnCertificate(t *testing.T) {
	public := must(weida.GenerateIdentity("127.0.0.1"))
	s := newSite(t, weida.Options{}, nil, Options{Certificate: public})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(public.CertificatePEM())
	must(tls.Dial("tcp", s.Addr().String(), &tls.Config{RootCAs: roots})).Close()
	if name, err := who(t, s.URL("/who"), weida.ClientTLS{}); name != "anonymous" {
		t.Errorf("got %q, %v", name, err)
	}
}

func TestARuntimeWithoutTheDiallerSaysSo(t *testing.T) {
	rt := must(weida.NewRuntime(weida.Options{}))
	defer rt.Shutdown()
	err := rt.Requester(weida.ClientTLS{}).Connect(t.Context(), newSite(t, weida.Options{}, nil, Options{}).URL("/who"))
	wantText(t, err, "set Options.DialWeb")
}

func TestOriginsAreRefusedUnlessListed(t *testing.T) {
	s := newSite(t, weida.Options{}, nil, Options{Plain: true, Origins: []string{"HTTPS://App.example.com:443/"}})
	for origin, allowed := range map[string]bool{
		page: true, "": true, "http://app.example.com": false, page + ":8443": false, page + ".evil.test": false,
		"null": false, "http://" + s.Addr().String(): false,
	} {
		if _, err := s.browse(t, origin, ""); (err == nil) != allowed {
			t.Errorf("%q: %v", origin, err)
		}
	}
	_, err := newSite(t, weida.Options{}, nil, Options{Plain: true}).browse(t, page, "")
	wantText(t, err, "403")
	for _, bad := range []string{"", "app.example.com", page + "/path", "https://*.example.com", "null"} {
		wantText(t, Options{Origins: []string{bad}}.Check(), "is not an origin")
	}
}

func TestTokens(t *testing.T) {
	var vectors struct {
		Tokens []struct {
			Token       string
			Fingerprint weida.Fingerprint
		}
	}
	err := json.Unmarshal(must(os.ReadFile("../../conformance/vectors/weida_web.json")), &vectors)
	if err != nil || len(vectors.Tokens) == 0 {
		t.Fatal("no vectors: ", err)
	}
	for _, v := range vectors.Tokens {
		if got := TokenFingerprint(v.Token); got != v.Fingerprint {
			t.Errorf("%q: got %v", v.Token, got)
		}
	}
	friend := must(weida.GenerateIdentity())
	publicKey := must(tls.X509KeyPair(friend.PEM(), friend.PEM())).Leaf.RawSubjectPublicKeyInfo
	trust := weida.TrustPins(TokenFingerprint(goodToken), friend.Fingerprint(), TokenFingerprint("short"))
	s := newSite(t, weida.Options{}, &trust, Options{Plain: true})
	for token, want := range map[string]string{
		"": "present a key or a token", "short": "20 to 512 bytes", goodToken + "x": "is not trusted",
		string(publicKey): "is not trusted", friend.String(): "is not trusted",
	} {
		_, err := s.browse(t, "", token)
		wantText(t, err, want)
	}
	link := must(s.browse(t, "", goodToken))
	must(link.AcceptUni(t.Context())) // the HELLO
	if got := s.rt.Connections(); len(got) != 1 || got[0].Peer.Key != TokenFingerprint(goodToken) {
		t.Errorf("got %+v", got)
	}
}

func TestConnectionsAreLimited(t *testing.T) {
	s := newSite(t, weida.Options{MaxConnections: 3, MaxConnectionsPerPeer: 1}, nil, Options{})
	key := weida.ClientTLS{Identity: must(weida.GenerateIdentity())}
	for i, c := range []struct {
		conf weida.ClientTLS
		want error
	}{{conf: key}, {key, weida.ErrLimitExceeded}, {}, {}, {want: weida.ErrLimitExceeded}} {
		if _, err := who(t, s.URL("/who"), c.conf); !errors.Is(err, c.want) {
			t.Errorf("connection %d: got %v, want %v", i, err, c.want)
		}
	}
}

func TestUnreadBytesCountAgainstTheMemoryBudget(t *testing.T) {
	s := newSite(t, weida.Options{LinkMemory: 4 << 20, Limits: weida.Limits{HelloTimeout: time.Hour}}, nil,
		Options{Plain: true})
	link := must(s.browse(t, "", ""))
	for range 8 { // without a HELLO, the server reads only their preambles
		if w, err := link.OpenUni(t.Context()); err == nil {
			_, _ = w.Write(append([]byte{0x57, 1, 0}, make([]byte, 1<<20-3)...))
		}
	}
	<-link.Done()
	wantText(t, link.Err(), "the memory for links is used up")
}

func TestIdleSocketsAreDroppedAndKeepNobodyOut(t *testing.T) {
	hungUp := func(conn net.Conn) {
		t.Helper()
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("got %v", err)
		}
	}
	s := newSite(t, weida.Options{Limits: weida.Limits{HandshakeTimeout: time.Hour}}, nil, Options{})
	var idle []net.Conn
	for range maxHandshakes {
		idle = append(idle, must(net.Dial("tcp", s.Addr().String())))
		defer idle[len(idle)-1].Close()
	}
	must(who(t, s.URL("/who"), weida.ClientTLS{}))
	hungUp(idle[0])

	s = newSite(t, weida.Options{Limits: weida.Limits{HandshakeTimeout: time.Millisecond}}, nil, Options{})
	conn := must(net.Dial("tcp", s.Addr().String()))
	defer conn.Close()
	hungUp(conn)
}

func (s *site) get(t *testing.T, target string, header http.Header) *http.Response {
	r := must(http.NewRequest(http.MethodGet, "http://"+s.Addr().String()+target, nil))
	r.Header = header
	answer := must(http.DefaultClient.Do(r))
	t.Cleanup(func() { answer.Body.Close() })
	return answer
}

func TestServerSentEvents(t *testing.T) {
	s := newSite(t, weida.Options{MaxConnectionsPerPeer: 1}, new(weida.TrustPins(TokenFingerprint(goodToken))),
		Options{Plain: true, Origins: []string{page}})
	news := "/weida/events/news?token=" + goodToken
	refused := func(target string, header http.Header, status int, want string) {
		t.Helper()
		answer := s.get(t, target, header)
		if text := string(must(io.ReadAll(answer.Body))); answer.StatusCode != status || !strings.Contains(text, want) {
			t.Errorf("%s: %s: %s", target, answer.Status, text)
		}
	}
	refused("/weida/events/news", nil, 403, "present a key or a token")
	refused(news, http.Header{"Origin": {"https://other.test"}}, 403, "may not connect")
	refused("/weida/events/who?token="+goodToken, nil, 404, "no publisher")
	refused(news+"&filter=a*", nil, 400, "invalid filter")
	refused("/weida", nil, 426, "must pass the Upgrade")

	answer := s.get(t, "/weida/events/news?filter=eur.*",
		http.Header{"Origin": {page}, "Authorization": {"bearer " + goodToken}})
	if answer.StatusCode != 200 || answer.Header.Get("Access-Control-Allow-Origin") != page {
		t.Fatalf("got %+v", answer)
	}
	refused(news, nil, 503, "too many connections")
	if err := s.news.AwaitSubscribers(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	must(s.news.Publish(weida.Meta{Topic: "usd.chf"}, []byte("filtered")))
	long := strings.Repeat("x", maxEventBytes)
	lines := bufio.NewScanner(answer.Body)
	lines.Buffer(nil, 2*maxEventBytes)
	for payload, want := range map[string]string{
		"a\r\n\ndata: b": `"text":"a\r\n\ndata: b"`, "": `"text":""`, "\xff\x00": `"base64":"/wA="`,
		long: `"text":"` + long + `"`, long + "x": `"too_large":true`,
	} {
		must(s.news.Publish(weida.Meta{Topic: "eur.chf"}, []byte(payload)))
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "data: ") {
		}
		if want = `data: {"topic":"eur.chf",` + want + "}"; lines.Text() != want {
			t.Errorf("got %.80s, want %.80s", lines.Text(), want)
		}
	}
	_ = s.Close()
	for lines.Scan() { // the response ends with the binding
	}
}

func TestTheWebIsOnlyAFallbackOnRequest(t *testing.T) {
	s := newSite(t, weida.Options{}, nil, Options{})
	l := newRuntime(t, weida.Options{}).Listener()
	go must(l.Replier("/who")).Serve(context.Background(), func(ctx context.Context, r *weida.IncomingRequest) error {
		return r.Respond(ctx, weida.Meta{}, []byte("quic"))
	})
	quic := must(l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: s.id})).URL("/who")
	for fallback, want := range map[bool]string{false: "anonymous quic anonymous", true: "quic quic anonymous"} {
		r := newRuntime(t, weida.Options{WebIsFallback: fallback}).Requester(weida.ClientTLS{})
		ask := func() string { return string(must(must(r.Request(t.Context(), weida.Meta{}, nil)).Collect(99))) }
		if err := errors.Join(r.Connect(t.Context(), s.URL("/who")), r.Connect(t.Context(), quic)); err != nil {
			t.Fatal(err)
		}
		got := ask() + " " + ask()
		_ = r.Disconnect(quic)
		if got += " " + ask(); got != want {
			t.Errorf("fallback %t: got %q, want %q", fallback, got, want)
		}
	}
}

func TestABrowserGetsTheClosingHandshake(t *testing.T) {
	s := newSite(t, weida.Options{}, nil, Options{Plain: true})
	ws, _, err := websocket.Dial(t.Context(), "ws://"+s.Addr().String()+socketPath,
		&websocket.DialOptions{Subprotocols: []string{protocolPlain}})
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow()
	openAndClose := []byte{0, 1, 0, 10, 0, 0}
	for err = ws.Write(t.Context(), websocket.MessageBinary, openAndClose); err == nil; {
		_, _, err = ws.Read(t.Context())
	}
	if websocket.CloseStatus(err) != websocket.StatusNormalClosure {
		t.Errorf("got %v, want a normal closure", err)
	}
}
