//go:build !nootlp

package otlpsink

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/httpclient"
	"github.com/weir-agent/weir/sinks/setup"
)

type grpcTransport struct {
	open  func() (*grpc.ClientConn, error)
	conns *setup.Conns

	mu   sync.Mutex
	conn *grpc.ClientConn
}

func newGRPC(u *url.URL, certs certificates, conns *setup.Conns, compress bool) (transport, error) {
	creds, port := insecure.NewCredentials(), "80"
	if u.Scheme == "https" {
		creds, port = grpcTLS{credentials.NewTLS(nil), certs}, "443"
	}
	call := []grpc.CallOption{grpc.ForceCodec(encoded{}), grpc.MaxCallRecvMsgSize(maxResponseBytes)}
	if compress {
		call = append(call, grpc.UseCompressor(gzip.Name))
	}
	target := "passthrough:///" + net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds), grpc.WithDefaultCallOptions(call...), grpc.WithUserAgent("weir"),
		grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
			return conns.Dial(ctx, "tcp", to)
		}),
		// The drain decides when to try again. gRPC's own delay would grow to two minutes.
		grpc.WithConnectParams(grpc.ConnectParams{
			MinConnectTimeout: connectTimeout,
			Backoff: backoff.Config{
				BaseDelay: 100 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: 2 * time.Second,
			},
		}),
	}
	open := func() (*grpc.ClientConn, error) { return grpc.NewClient(target, options...) }
	conn, err := open()
	return &grpcTransport{open: open, conns: conns, conn: conn}, err
}

func (t *grpcTransport) close() { _ = t.current().Close() } // fails only if it is closed

func (t *grpcTransport) current() *grpc.ClientConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.conn
}

func (t *grpcTransport) renew() {
	t.conns.ChangeAddress()
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.conn.Close(); err != nil {
		return // the sink is closed
	}
	if conn, err := t.open(); err == nil { // it has accepted the same options before
		t.conn = conn
	}
}

func (t *grpcTransport) send(ctx context.Context, w *httpclient.Worker, r *request) sinks.Outcome {
	return w.WithToken(r.header, func(header http.Header) (sinks.Outcome, httpclient.Refusal) {
		o := t.call(ctx, r, metadataOf(header))
		switch codes.Code(o.Status) {
		case codes.Unauthenticated:
			return o, httpclient.InvalidToken
		case codes.PermissionDenied:
			return o, httpclient.Forbidden
		}
		return o, httpclient.NotRefused
	})
}

func metadataOf(header http.Header) metadata.MD {
	md := metadata.MD{}
	for name, values := range header {
		for _, v := range values {
			switch {
			case strings.HasSuffix(name, "-Bin"): // gRPC encodes it again
				for part := range strings.SplitSeq(v, ",") {
					raw, _ := base64.RawStdEncoding.DecodeString(strings.Trim(part, "= "))
					md.Append(name, string(raw))
				}
			case isPrintable(v):
				md.Append(name, v)
			default: // gRPC would refuse the whole call
				md.Append(name, url.PathEscape(v))
			}
		}
	}
	return md
}

func (t *grpcTransport) call(ctx context.Context, r *request, md metadata.MD) sinks.Outcome {
	var response []byte
	var to peer.Peer
	ctx = metadata.NewOutgoingContext(ctx, md)
	err := t.current().Invoke(ctx, r.signal.Method, &r.message, &response, grpc.Peer(&to))
	if err == nil {
		return accepted(r, 0, response, false)
	}
	o := grpcOutcome(r, status.Convert(err))
	if to.Addr == nil && o.Verdict == sinks.Retry { // no call began
		o.Unsent, o.Status = true, 0
	}
	return o
}

func grpcOutcome(r *request, st *status.Status) sinks.Outcome {
	o := sinks.Outcome{
		Verdict: sinks.Reject, Status: int(st.Code()), Reason: fmt.Sprintf("gRPC %v: %s", st.Code(), st.Message()),
	}
	hinted := false
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.RetryInfo); ok {
			hinted, o.RetryAfter = true, max(0, min(info.RetryDelay.AsDuration(), maxRetryAfter))
		}
	}
	switch st.Code() {
	case codes.Canceled, codes.DeadlineExceeded, codes.Aborted, codes.OutOfRange, codes.Unavailable, codes.DataLoss:
		o.Verdict = sinks.Retry
		o.TimedOut = st.Code() == codes.DeadlineExceeded
	case codes.Internal, codes.Unknown:
		o.Verdict = afterServerError(r)
	case codes.ResourceExhausted:
		if o.Verdict = sinks.Split; hinted { // without a hint, it is how gRPC refuses a large message
			o.Verdict = sinks.Retry
			o.Throttled = true
		}
	case codes.Unauthenticated, codes.PermissionDenied, codes.Unimplemented, codes.NotFound:
		o.Verdict = sinks.Hold
	}
	return o
}

// encoded is the codec for messages that are already in protobuf, as *[]byte.
type encoded struct{}

func (encoded) Name() string { return "proto" }

func (encoded) Marshal(v any) ([]byte, error) { return *v.(*[]byte), nil }

func (encoded) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = append([]byte(nil), data...)
	return nil
}
