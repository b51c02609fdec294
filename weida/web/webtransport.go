package web

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	quic "github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"github.com/quic-go/webtransport-go"

	"github.com/weir-agent/weir/internal/system/freebind"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/web/internal/mux"
)

// The QUIC limits of a WebTransport connection. The link reads everything at once, so its window only
// holds what waits for a lost packet.
const (
	maxLanes   = 32
	quicWindow = 512 << 10
	// HTTP/3 has three one-way streams of its own, and the session and its link have an exchange each.
	http3Streams, http3Exchanges = 3, 2
)

// laneSupply is how many lanes a session gets in all. Safari is reported to stall after about 7,000 streams.
const laneSupply = 4096

// listenWebTransport serves HTTP/3 on the UDP port that has the number of the server's TCP port.
func (s *server) listenWebTransport(outer *tls.Config) error {
	id, err := s.identity.Current()
	if err != nil {
		return err
	}
	resetKey, err := id.ResetKey() // so that a browser learns of a restart at once
	if err != nil {
		return err
	}
	udp, err := freebind.ListenUDP(net.UDPAddrFromAddrPort(s.tcp.Addr().(*net.TCPAddr).AddrPort()))
	if err != nil {
		return err
	}
	var connections atomic.Int64 // including those in their QUIC handshake
	o := &s.host.Options
	endpoint := &quic.Transport{
		Conn: udp, StatelessResetKey: (*quic.StatelessResetKey)(resetKey),
		VerifySourceAddress: func(net.Addr) bool { return connections.Load() > maxHandshakes/4 },
		ConnContext: func(ctx context.Context, _ *quic.ClientInfo) (context.Context, error) {
			if connections.Add(1) > int64(o.MaxConnections)+maxHandshakes {
				connections.Add(-1)
				return nil, errors.New("too many connections")
			}
			context.AfterFunc(ctx, func() { connections.Add(-1) })
			return ctx, nil
		},
	}
	s.release = func() { _, _ = endpoint.Close(), udp.Close() } // nothing is left to lose
	listener, err := endpoint.Listen(http3.ConfigureTLSConfig(outer), &quic.Config{
		EnableDatagrams: true, EnableStreamResetPartialDelivery: true, RequireStreamCreditRelease: true,
		InitialPacketSize: 1200, HandshakeIdleTimeout: handshakeTimeout(o) / 2,
		MaxIdleTimeout:     linkConfig(o, false).IdleTimeout,
		MaxIncomingStreams: http3Exchanges, MaxIncomingUniStreams: http3Streams + maxLanes,
		InitialStreamReceiveWindow: quicWindow / 2, MaxStreamReceiveWindow: quicWindow / 2,
		InitialConnectionReceiveWindow: quicWindow, MaxConnectionReceiveWindow: quicWindow,
	})
	if err != nil {
		s.release()
		return err
	}
	s.tasks.Go(func() {
		<-s.closed
		_ = listener.Close() // it always returns nil
	})
	s.tasks.Go(func() {
		for {
			conn, err := listener.Accept(context.Background())
			if err != nil {
				return
			}
			s.tasks.Go(func() { s.serveQUIC(conn) })
		}
	})
	return nil
}

// serveQUIC serves a connection, whose first session may become a link, until it ends.
func (s *server) serveQUIC(conn *quic.Conn) {
	c := &lanes{conn: conn}
	s.track(c)
	defer s.forget(c)
	defer c.Close()
	sessions := &webtransport.Server{
		H3: &http3.Server{MaxHeaderBytes: maxHeaderBytes},
		// A client with flow control for sessions sends nothing without this credit.
		Config: &webtransport.Config{
			MaxIncomingStreams: 1, MaxIncomingUniStreams: maxLanes, MaxIncomingData: quicWindow,
		},
		CheckOrigin: func(*http.Request) bool { return true }, // admitOrigin does
	}
	defer sessions.Close()
	var taken atomic.Bool
	sessions.H3.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !s.admitOrigin(w, r):
		case r.Method != http.MethodConnect || r.URL.Path != socketPath:
			http.Error(w, "this is a weida server; its WebTransport session is at "+socketPath, http.StatusNotFound)
		case taken.Swap(true):
			http.Error(w, "a connection has only one session", http.StatusTooManyRequests)
		default:
			defer c.Close()
			session, err := sessions.Upgrade(w, r)
			if err == nil {
				err = s.serveSession(session, c)
			}
			if err != nil {
				s.logRefusal(r, err)
			}
		}
	})
	_ = sessions.ServeQUICConn(conn) // it fails only if the connection has ended
}

// serveSession turns a session into a link, and returns when the session ends.
func (s *server) serveSession(session *webtransport.Session, c *lanes) error {
	first, err := session.AcceptStream(c.conn.Context()) // until the handshake's timeout
	if err != nil {
		return err
	}
	c.session = session
	c.ReadWriter = first
	info := transport.Info{Local: session.LocalAddr(), Remote: session.RemoteAddr()}
	link, err := mux.Accept(c, linkConfig(&s.host.Options, false), info, s.admit)
	if err != nil {
		return err
	}
	s.establish(c)
	s.offer(link)
	<-session.Context().Done()
	return nil
}

// lanes is a session as a link's connection: its first exchange, and its one-way streams.
type lanes struct {
	io.ReadWriter
	conn    *quic.Conn
	session *webtransport.Session
	opened  int // only the link's writer uses it
}

var _ mux.Lanes = (*lanes)(nil)

func (l *lanes) Close() error {
	return l.conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
}

func (l *lanes) AcceptLane() (io.Reader, error) { return l.session.AcceptUniStream(l.conn.Context()) }

func (l *lanes) OpenLane() io.WriteCloser {
	if l.opened == laneSupply {
		return nil
	}
	lane, err := l.session.OpenUniStream()
	if err != nil {
		return nil
	}
	l.opened++
	return lane
}
