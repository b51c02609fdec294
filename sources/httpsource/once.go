package httpsource

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/system/unixsocket"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/sources/internal/pending"
	"github.com/weir-agent/weir/wab"
)

// appendOnce appends a request's records. If it has an Idempotency-Key, it skips those that the same
// request has stored before. body is as it arrived.
func (s *Source) appendOnce(log sources.Log, r *http.Request, body []byte, records [][]byte) pending.Records {
	if r.Header.Get("Idempotency-Key") == "" {
		return pending.Append(log, records)
	}
	digest := digestOf(body, r.Header.Get("Content-Encoding"))
	writer, known := s.earlierWriter(log, r, body, digest)
	if !known {
		writer = s.writerOf(r, digest)
	}
	return pending.AppendOnce(log, writer, records)
}

// writerOf returns the name under which the log remembers a request. It is a hash of what makes two
// requests the same: see docs/sources/http.md, "What makes a duplicate".
func (s *Source) writerOf(r *http.Request, digest string) wab.Writer {
	identifies := func(header string) bool { return s.identifies(r, header) }
	return s.hashRequest(r, identifies, digest+allHeaders)
}

// allHeaders follows the digest in a name, so that earlierWriter cannot mistake it for one that covers fewer headers.
const allHeaders = " all headers"

func (s *Source) hashRequest(r *http.Request, covers func(header string) bool, digest string) wab.Writer {
	sum := sha256.New()
	fmt.Fprintf(sum, "%q %s %q %s %q\n", s.chosenName(), s.set.Format, senderOf(r), r.Method, r.URL.RequestURI())
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if covers(name) {
			fmt.Fprintf(sum, "%q %q\n", name, r.Header[name])
		}
	}
	fmt.Fprint(sum, digest)
	return wab.NewWriter(s.section, string(sum.Sum(nil)))
}

// chosenName returns the source's name, or "" if it has its default name.
func (s *Source) chosenName() string {
	if "source."+s.set.Name == s.section {
		return ""
	}
	return s.set.Name
}

// digestOf returns a hash of the decoded body, because compressing the same text twice need not give the
// same bytes. A body that weir cannot decode within maxBulkBytes counts as it arrived.
func digestOf(body []byte, encoding string) string {
	decoded, err := storedhttp.Decompress(body, encoding)
	if err == nil {
		sum := sha256.New()
		n, err := io.Copy(sum, io.LimitReader(decoded, maxBulkBytes+1))
		if err == nil && n <= maxBulkBytes {
			return fmt.Sprintf("%x", sum.Sum(nil))
		}
	}
	return fmt.Sprintf("%q %x", encoding, sha256.Sum256(body))
}

// senderOf returns the names of whoever sent r. A new connection or a renewed certificate changes none.
func senderOf(r *http.Request) []string {
	localUser, _ := r.Context().Value(localUserKey{}).(string)
	basicUser, _, _ := r.BasicAuth()
	names := []string{localUser, basicUser}
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		c := r.TLS.PeerCertificates[0]
		names = append(names, c.Subject.String(), fmt.Sprint(c.DNSNames, c.EmailAddresses, c.IPAddresses, c.URIs))
	}
	return names
}

// localUserKey is the context key for the user id at the other end of a Unix socket.
type localUserKey struct{}

// withLocalUser is the http.Server.ConnContext hook.
func withLocalUser(ctx context.Context, conn net.Conn) context.Context {
	local, ok := conn.(*net.UnixConn)
	if !ok {
		return ctx
	}
	peer, err := unixsocket.Peer(local)
	if err != nil { // the connection is closed
		return ctx
	}
	return context.WithValue(ctx, localUserKey{}, fmt.Sprint(peer.UID))
}
