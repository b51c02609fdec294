package web

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	quic "github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"github.com/quic-go/webtransport-go"
	"go.uber.org/goleak"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/transporttest"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/web/internal/mux"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// runSuite runs the transport suite on links from dial.
func runSuite(t *testing.T, o Options, dial func(*testing.T, *session.Host, weida.Address) transport.Link) {
	const window = 64 << 10
	id := must(weida.GenerateIdentity())
	host := must(session.NewHost(weida.Options{
		Limits: weida.Limits{StreamReceiveWindow: window, ConnectionReceiveWindow: 4 * window},
	}))
	transporttest.Run(t, transporttest.Harness{
		Window: window,
		Pair: func(t *testing.T) (transport.Link, transport.Link) {
			s := must(listen(host, session.NewNamespace(), testaddr.Reserve(t), weida.ServerTLS{Identity: id}, o))
			t.Cleanup(func() {
				ended, cancel := context.WithCancel(context.Background())
				cancel()
				_, _ = s.Close(), s.Wait(ended)
			})
			a := must(weida.ParseAddress("web://" + s.Addr().String() + "/x")).WithPin(id.Fingerprint())
			return dial(t, host, a), must(s.Accept(t.Context()))
		},
	})
}

func TestSuiteOverWebSocket(t *testing.T) {
	runSuite(t, Options{}, func(t *testing.T, host *session.Host, a weida.Address) transport.Link {
		return must(Dial(t.Context(), host, a, must(weida.ClientTLS{}.Config(a))))
	})
}

// dialWebTransport connects as a browser does, which allows the server so many lanes.
func dialWebTransport(t *testing.T, o *weida.Options, a weida.Address, origin string, maxLanes int64) (
	transport.Link, error,
) {
	conf := must(weida.ClientTLS{}.Config(a))
	conf.NextProtos = []string{http3.NextProtoH3}
	conn := must(quic.DialAddr(t.Context(), a.Authority(), conf, &quic.Config{
		EnableDatagrams: true, EnableStreamResetPartialDelivery: true, RequireStreamCreditRelease: true,
		MaxIncomingUniStreams: 1 + maxLanes,
	}))
	c := &lanes{conn: conn}
	t.Cleanup(func() { c.Close() })
	client := new(webtransport.Transport)
	if maxLanes > 0 { // with flow control for the session, as in Safari
		client.Config = &webtransport.Config{MaxIncomingUniStreams: maxLanes, MaxIncomingData: 1 << 20}
	}
	_, session, err := must(client.NewClientConn(conn)).Dial(t.Context(), "https://"+a.Authority()+socketPath,
		http.Header{"Origin": {origin}})
	if err != nil {
		return nil, err
	}
	c.session = session
	c.ReadWriter = must(session.OpenStream())
	return mux.Dial(c, linkConfig(o, true), transport.Info{}, "")
}

func TestSuiteOverWebTransport(t *testing.T) {
	for _, maxLanes := range []int64{0, 100} {
		t.Run(fmt.Sprint(maxLanes, " lanes"), func(t *testing.T) {
			o := Options{WebTransport: true}
			runSuite(t, o, func(t *testing.T, host *session.Host, a weida.Address) transport.Link {
				return must(dialWebTransport(t, &host.Options, a, "", maxLanes))
			})
		})
	}
}

func TestWebTransportChecksOriginsAndTokens(t *testing.T) {
	id, l := must(weida.GenerateIdentity()), newRuntime(t, weida.Options{}).Listener()
	conf := weida.ServerTLS{Identity: id, ClientTrust: new(weida.TrustPins(TokenFingerprint(goodToken)))}
	b := must(Bind(l, testaddr.Reserve(t), conf, Options{WebTransport: true, Origins: []string{page}}))
	for origin, want := range map[string]string{"https://other.test": "403", page: "present a key or a token"} {
		_, err := dialWebTransport(t, &weida.Options{}, must(weida.ParseAddress(b.URL("/x"))), origin, 9)
		wantText(t, err, want)
	}
}
