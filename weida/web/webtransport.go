package web

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"

	quic "github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"github.com/quic-go/quic-go/quicvarint"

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
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(s.tcp.Addr().(*net.TCPAddr).AddrPort()))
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
		EnableDatagrams: true, EnableStreamResetPartialDelivery: true, // WebTransport requires both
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

// webTransportSettings returns the HTTP/3 settings that announce WebTransport in the drafts that browsers
// implement. webtransport-go has no release for our version of quic-go, and one session needs little.
func webTransportSettings() map[uint64]uint64 {
	const draft02, maxSessions, enabled = 0x2b603742, 0x14e9cd29, 0x2c7cf000
	return map[uint64]uint64{draft02: 1, maxSessions: 1, enabled: 1}
}

// What the streams of a session begin with: their type, and then the id of the session's request, which is
// always the connection's first.
const (
	exchangeType = 0x41
	laneType     = 0x54
)

func streamPrefix(streamType uint64) []byte { return append(quicvarint.Append(nil, streamType), 0) }

func readPrefix(stream io.Reader, streamType uint64) error {
	for _, want := range []uint64{streamType, 0} {
		if got, err := quicvarint.Read(quicvarint.NewReader(stream)); err != nil || got != want {
			return cmp.Or(err, errors.New("a stream does not belong to the WebTransport session"))
		}
	}
	return nil
}

// serveQUIC serves a connection, whose first request may become a link, until it ends.
func (s *server) serveQUIC(conn *quic.Conn) {
	c := &lanes{Conn: conn, accepted: make(chan io.Reader)}
	s.track(c)
	defer s.forget(c)
	defer c.Close()
	h3, err := (&http3.Server{
		MaxHeaderBytes: maxHeaderBytes, EnableDatagrams: true, AdditionalSettings: webTransportSettings(),
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serveSession(w, r, c) }),
	}).NewRawServerConn(conn)
	if err != nil {
		return
	}
	go c.sortStreams(h3.HandleUnidirectionalStream)
	if request, err := conn.AcceptStream(context.Background()); err == nil {
		h3.HandleRequestStream(request)
	}
	<-conn.Context().Done() // after a refusal, the peer or the handshake's timeout hangs up
}

// serveSession turns a request into a link, and returns when the session ends.
func (s *server) serveSession(w http.ResponseWriter, r *http.Request, c *lanes) {
	if !s.admitOrigin(w, r) {
		return
	}
	if r.Method != http.MethodConnect || !strings.HasPrefix(r.Proto, "webtransport") || r.URL.Path != socketPath {
		http.Error(w, "this is a weida server; its WebTransport session is at "+socketPath, http.StatusNotFound)
		return
	}
	defer c.Close()
	err := http.NewResponseController(w).Flush() // status 200
	if err == nil {
		c.ReadWriter, err = c.AcceptStream(context.Background()) // until the handshake's timeout
	}
	if err == nil {
		err = readPrefix(c, exchangeType)
	}
	var link *mux.Link
	if err == nil {
		info := transport.Info{Local: c.LocalAddr(), Remote: c.RemoteAddr()}
		link, err = mux.Accept(c, linkConfig(&s.host.Options, false), info, s.admit)
	}
	if err != nil {
		s.logRefusal(r, err)
		return
	}
	s.establish(c)
	s.offer(link)
	_, _ = io.Copy(io.Discard, r.Body) // the link reports the end
}

// lanes is a session as a link's connection: its first exchange, and its one-way streams.
type lanes struct {
	*quic.Conn
	io.ReadWriter
	accepted chan io.Reader
}

var _ mux.Lanes = (*lanes)(nil)

func (l *lanes) Close() error {
	return l.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
}

// sortStreams passes the peer's one-way streams to AcceptLane or to HTTP/3, until the connection ends.
func (l *lanes) sortStreams(toHTTP3 func(*quic.ReceiveStream)) {
	for {
		stream, err := l.AcceptUniStream(context.Background())
		if err != nil {
			return
		}
		go func() { // QUIC's stream limit bounds these
			if streamType, err := quicvarint.Peek(stream); err != nil || streamType != laneType {
				toHTTP3(stream)
			} else if readPrefix(stream, laneType) != nil {
				_ = l.Close() // frames may be lost
			} else {
				select {
				case l.accepted <- stream:
				case <-l.Context().Done():
				}
			}
		}()
	}
}

func (l *lanes) AcceptLane() (io.Reader, error) {
	return transport.Next(context.Background(), l.accepted, l.Context().Done(), l.Context().Err)
}

func (l *lanes) OpenLane() io.WriteCloser {
	lane, err := l.OpenUniStream()
	if err != nil {
		return nil
	}
	_, _ = lane.Write(streamPrefix(laneType)) // the next write fails too
	return lane
}
