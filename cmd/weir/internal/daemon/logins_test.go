package daemon

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A greeting speaks a protocol up to where the client sends its login, and returns the connection that
// carries it. It ignores errors, because the login then does not arrive.
type greeting func(net.Conn, *tls.Config) net.Conn

// serveLogins listens on the loopback address until the test ends, and calls serve for each connection.
func serveLogins(t *testing.T, serve func(net.Conn)) (address string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { conn.Close() })
			wg.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})
	return l.Addr().String()
}

// readUntil returns the first of the texts that arrives, or "" if none does.
func readUntil(conn net.Conn, texts ...string) string {
	var seen []byte
	part := make([]byte, 4096)
	for {
		n, err := conn.Read(part)
		seen = append(seen, part[:n]...)
		for _, text := range texts {
			if bytes.Contains(seen, []byte(text)) {
				return text
			}
		}
		if err != nil {
			return ""
		}
	}
}

func greetTLS(conn net.Conn, conf *tls.Config) net.Conn { return tls.Server(conn, conf) }

func greetHTTP2(conn net.Conn, conf *tls.Config) net.Conn {
	conf.NextProtos = []string{"h2"}
	return tls.Server(conn, conf)
}

func greetNATS(conn net.Conn, conf *tls.Config) net.Conn {
	_, _ = io.WriteString(conn, `INFO {"tls_required":true,"nonce":"n","proto":1,"headers":true}`+"\r\n")
	return tls.Server(conn, conf)
}

func greetPostgres(conn net.Conn, conf *tls.Config) net.Conn {
	const sslRequestBytes, askForPassword = 8, "R\x00\x00\x00\x08\x00\x00\x00\x03"
	_, _ = io.CopyN(io.Discard, conn, sslRequestBytes)
	_, _ = io.WriteString(conn, "S")
	conn = tls.Server(conn, conf)
	_, _ = io.WriteString(conn, askForPassword)
	return conn
}

func greetMySQL(conn net.Conn, conf *tls.Config) net.Conn {
	const sslRequestBytes = 36
	// A handshake of version 10 that offers TLS. With its plugin, the client sends the password itself.
	hello := "\x0a8.0.0\x00" + "\x01\x00\x00\x00" + "12345678\x00" + "\x09\x8a" + "\x2d\x02\x00" + "\x08\x00\x15" +
		string(make([]byte, 10)) + "123456789012\x00" + "sha256_password\x00"
	_, _ = conn.Write(append([]byte{byte(len(hello)), 0, 0, 0}, hello...))
	_, _ = io.CopyN(io.Discard, conn, sslRequestBytes)
	return tls.Server(conn, conf)
}

func greetKafka(conn net.Conn, conf *tls.Config) net.Conn {
	conn = tls.Server(conn, conf)
	versions := kmsg.NewPtrApiVersionsResponse()
	for _, key := range []kmsg.Key{kmsg.Metadata, kmsg.SASLHandshake, kmsg.SASLAuthenticate} {
		versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: 1})
	}
	for _, response := range []kmsg.Response{versions, kmsg.NewPtrSASLHandshakeResponse()} {
		var request struct {
			Size         int32
			Key, Version int16
			ID           [4]byte
		}
		if binary.Read(conn, binary.BigEndian, &request) != nil {
			break
		}
		_, _ = io.CopyN(io.Discard, conn, int64(request.Size)-8)
		response.SetVersion(request.Version)
		body := response.AppendTo(request.ID[:])
		_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...))
	}
	return conn
}
