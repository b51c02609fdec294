//go:build !nootlp

package otlpsink

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/url"
	"strings"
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
	"github.com/weir-agent/weir/sinks/setup"
)

type grpcTransport struct{ conn *grpc.ClientConn }

func newGRPC(u *url.URL, conf *tls.Config, conns *setup.Conns, compress bool) (transport, error) {
	creds, port := insecure.NewCredentials(), "80"
	if u.Scheme == "https" {
		creds, port = credentials.NewTLS(conf), "443"
	}
	call := []grpc.CallOption{grpc.ForceCodec(encoded{}), grpc.MaxCallRecvMsgSize(maxResponseBytes)}
	if compress {
		call = append(call, grpc.UseCompressor(gzip.Name))
	}
	conn, err := grpc.NewClient("passthrough:///"+net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)),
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
		}))
	return grpcTransport{conn}, err
}

func (t grpcTransport) close() { _ = t.conn.Close() } // fails only if it is closed

func (t grpcTransport) send(ctx context.Context, r *request) sinks.Outcome {
	md := metadata.MD{}
	for name, values := range r.header {
		for _, v := range values {
			if strings.HasSuffix(name, "-Bin") { // gRPC encodes it again
				raw, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(v, "="))
				v = string(raw)
			}
			md.Append(name, v)
		}
	}
	var response []byte
	var to peer.Peer
	err := t.conn.Invoke(metadata.NewOutgoingContext(ctx, md), r.signal.Method, &r.message, &response, grpc.Peer(&to))
	if err == nil {
		return accepted(r, 0, response, false)
	}
	o := grpcOutcome(status.Convert(err))
	if to.Addr == nil && o.Verdict == sinks.Retry { // no call began
		o.Unsent, o.Status = true, 0
	}
	return o
}

func grpcOutcome(st *status.Status) sinks.Outcome {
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
	case codes.ResourceExhausted:
		if o.Verdict = sinks.Split; hinted { // without a hint, it is how gRPC refuses a large message
			o.Verdict = sinks.Retry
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
