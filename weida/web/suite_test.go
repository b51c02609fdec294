package web

import (
	"context"
	"testing"

	"go.uber.org/goleak"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/transport/transporttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestSuite(t *testing.T) {
	const window = 64 << 10
	id := must(weida.GenerateIdentity())
	host := must(session.NewHost(weida.Options{
		Limits: weida.Limits{StreamReceiveWindow: window, ConnectionReceiveWindow: 4 * window},
	}))
	transporttest.Run(t, transporttest.Harness{
		Window: window,
		Pair: func(t *testing.T) (transport.Link, transport.Link) {
			s := must(listen(host, session.NewNamespace(), "127.0.0.1:0", weida.ServerTLS{Identity: id}, Options{}))
			t.Cleanup(func() {
				ended, cancel := context.WithCancel(context.Background())
				cancel()
				_, _ = s.Close(), s.Wait(ended)
			})
			a := must(weida.ParseAddress("web://" + s.Addr().String() + "/x")).WithPin(id.Fingerprint())
			return must(Dial(t.Context(), host, a, must(weida.ClientTLS{}.Config(a)))), must(s.Accept(t.Context()))
		},
	})
}
