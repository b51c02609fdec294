package streams

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
)

// ErrNoPush is returned by connections that have no one-way messages.
var ErrNoPush = errors.New("streams: one-way messages are not supported")

// A request over TLS is a 1-byte kind, an 8-byte length, and the payload.
const (
	tlsHeaderBytes = 9
	tlsBufferBytes = 64 << 10
)

const (
	kindEcho = 'e'
	kindSink = 's'
)

// tlsServer serves requests over TCP with TLS 1.3.
type tlsServer struct {
	listener net.Listener
	serving  sync.WaitGroup
}

func listenTLS(cert tls.Certificate) (*tlsServer, error) {
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{
		Certificates: []tls.Certificate{cert},
		MinVersion:   tls.VersionTLS13,
	})
	if err != nil {
		return nil, fmt.Errorf("streams: %w", err)
	}
	s := &tlsServer{listener: l}
	s.serving.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			s.serving.Go(func() {
				defer conn.Close()
				// Serve until the client disconnects.
				var buf []byte
				for serveTLS(conn, &buf) == nil {
				}
			})
		}
	})
	return s, nil
}

// serveTLS handles one request.
func serveTLS(conn net.Conn, buf *[]byte) error {
	var header [tlsHeaderBytes]byte
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		return err
	}
	body := io.LimitReader(conn, int64(binary.BigEndian.Uint64(header[1:])))
	if header[0] == kindSink {
		return serveSink(body, conn)
	}
	if *buf == nil { // allocated on first use, so that it does not count as memory of an idle connection
		*buf = make([]byte, tlsBufferBytes)
	}
	_, err := io.CopyBuffer(conn, body, *buf)
	return err
}

func (s *tlsServer) close() error {
	err := s.listener.Close()
	s.serving.Wait()
	return err
}

// tlsClient is a TCP connection with TLS.
type tlsClient struct{ conn *tls.Conn }

// TLS is a Dialler for the TLS server at this address. It skips certificate verification, which is
// not part of the benchmark.
type TLS string

// Dial opens a connection.
func (addr TLS) Dial(ctx context.Context) (Client, error) {
	d := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS13}}
	conn, err := d.DialContext(ctx, "tcp", string(addr))
	if err != nil {
		return nil, fmt.Errorf("streams: %w", err)
	}
	return &tlsClient{conn.(*tls.Conn)}, nil
}

// Close does nothing.
func (addr TLS) Close() error { return nil }

func (c *tlsClient) Open(_ context.Context, size int64, sink bool) (Exchange, error) {
	kind := byte(kindEcho)
	if sink {
		kind = kindSink
	}
	return &tlsExchange{Conn: c.conn, header: binary.BigEndian.AppendUint64([]byte{kind}, uint64(size))}, nil
}

func (c *tlsClient) Push(context.Context, []byte) error { return ErrNoPush }

func (c *tlsClient) Settle(context.Context) (uint64, error) { return 0, nil }

func (c *tlsClient) Close() error { return c.conn.Close() }

// tlsExchange is one request on a connection; its header goes out with the first bytes.
type tlsExchange struct {
	*tls.Conn
	header []byte
}

func (x *tlsExchange) Write(p []byte) (int, error) {
	if x.header != nil {
		if _, err := x.Conn.Write(append(x.header, p...)); err != nil {
			return 0, err
		}
		x.header = nil
		return len(p), nil
	}
	return x.Conn.Write(p)
}

func (x *tlsExchange) CloseRequest() error { return nil }

func (x *tlsExchange) CloseReply() error { return nil }
