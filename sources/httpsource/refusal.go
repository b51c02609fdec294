package httpsource

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	rpc "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/setting"
)

// Refusal describes a request or a connection that the source turned away.
type Refusal struct {
	// Status is the HTTP status, or 0 for a failed TLS handshake. After 503 a sender tries again, and
	// 405 answers a query, which has no records.
	Status int
	Peer   string
	// Reason names the setting, if there is one. It may quote the sender.
	Reason string
	// Path is the request's path as Reason has it, without the segments that look like tokens.
	Path string
	// Signature is set if the source verifies signatures, and the sender has shown no valid one. It is "missing",
	// "mismatch", "expired", or "unchecked" if the sender was refused for another reason first.
	Signature string
	// SecretProven is set for a "mismatch" if the source's newest secret has verified another request. The fault is
	// then probably the sender's.
	SecretProven bool
}

func (s *Source) report(r Refusal) {
	if s.set.Refused != nil && s.stopping.Err() == nil {
		s.set.Refused(r)
	}
}

// refusal is the error response to a request that is not stored.
type refusal struct {
	status    int
	text      string
	signature string // see Refusal.Signature
	isBusy    bool   // turnAway counts it in Stats.Busy
}

func (r *refusal) Error() string { return r.text }

func refuse(status int, format string, args ...any) error {
	return &refusal{status: status, text: fmt.Sprintf(format, args...)}
}

// turnAway counts a request that failed with err, and responds.
func (s *Source) turnAway(w http.ResponseWriter, r *http.Request, err error) {
	status := http.StatusServiceUnavailable
	if known, ok := errors.AsType[*refusal](err); ok {
		status = known.status
		if known.isBusy {
			s.count.busy.Add(1)
		}
		path := fmt.Sprintf("%.70s", setting.SafePath(r.URL.EscapedPath()))
		seen := Refusal{
			Status: status, Peer: r.RemoteAddr, Signature: known.signature, Path: path,
			Reason: fmt.Sprintf("%.10s %s: %s", r.Method, path, known.text),
		}
		if isQuery(r) && seen.Signature == "" { // whatever else is wrong with it
			seen.Status = http.StatusMethodNotAllowed
		}
		seen.SecretProven = seen.Signature == signing.Mismatch && s.verifier.secrets.IsProven()
		s.report(seen)
	} else {
		s.count.failed.Add(1)
	}
	switch status {
	case http.StatusServiceUnavailable:
		w.Header().Set("Retry-After", "1")
	case http.StatusMethodNotAllowed:
		w.Header().Set("Allow", "POST, PUT, PATCH, DELETE")
		fallthrough
	default:
		s.count.refused.Add(1)
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	s.errorReply(r, status, strings.ToValidUTF8("weir: "+err.Error(), "?"))(w)
}

// errorReply returns an error in the form that the client of r reads.
func (s *Source) errorReply(r *http.Request, status int, message string) reply {
	type object = map[string]any
	inJSON := func(o object) reply {
		body, _ := json.Marshal(o) // cannot fail
		return text(status, typeJSON, string(body))
	}
	path := strings.TrimSuffix(r.URL.Path, "/")
	isExport := storedhttp.IsOTLP(path) || s.section == otlpSection && r.Method == http.MethodPost
	switch {
	case isGRPC(r):
		return grpcError(status, message)
	case isExport && isJSON(r):
		return inJSON(object{"code": grpcCode(status), "message": message})
	case isExport:
		return text(status, typeProtobuf, string(rpcStatus(status, message)))
	case isElastic(r):
		cause := object{"type": "weir_exception", "reason": message}
		return elastic(inJSON(object{
			"status": status, "error": object{"type": cause["type"], "reason": message, "root_cause": []object{cause}},
		}))
	case strings.HasPrefix(path, splunkPath):
		code := map[int]int{http.StatusUnauthorized: 4, http.StatusServiceUnavailable: 9}[status]
		if code == 0 {
			code = 6 // invalid data format
		}
		return inJSON(object{"text": message, "code": code})
	case isInfluxWrite(r) || isInfluxQuery(r): // version 1 reads error, and version 2 message
		return inJSON(object{"code": strings.ToLower(http.StatusText(status)), "message": message, "error": message})
	}
	return text(status, "text/plain; charset=utf-8", message+"\n")
}

const typeGRPC = "application/grpc"

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && hasType(r, typeGRPC)
}

// grpcCode returns the gRPC status code that makes an OTLP client do what it does for an HTTP status.
func grpcCode(status int) int {
	switch status {
	case http.StatusBadRequest:
		return 3 // INVALID_ARGUMENT
	case http.StatusRequestTimeout:
		return 4 // DEADLINE_EXCEEDED
	case http.StatusForbidden, http.StatusMisdirectedRequest:
		return 7 // PERMISSION_DENIED
	case http.StatusRequestEntityTooLarge:
		return 8 // RESOURCE_EXHAUSTED, which is final without a delay
	case http.StatusInternalServerError:
		return 13 // INTERNAL
	case http.StatusServiceUnavailable:
		return 14 // UNAVAILABLE
	case http.StatusUnauthorized:
		return 16 // UNAUTHENTICATED
	}
	return 12 // UNIMPLEMENTED
}

// rpcStatus returns a google.rpc.Status. That of a 503 says when to retry.
func rpcStatus(status int, message string) []byte {
	st := &rpc.Status{Code: int32(grpcCode(status)), Message: message}
	if status == http.StatusServiceUnavailable {
		delay, _ := anypb.New(&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Second)}) // cannot fail
		st.Details = append(st.Details, delay)
	}
	b, _ := proto.Marshal(st) // cannot fail: message is valid UTF-8
	return b
}

// grpcError returns a gRPC response that consists of its trailers.
func grpcError(status int, message string) reply {
	return func(w http.ResponseWriter) {
		w.Header().Set("Grpc-Status", strconv.Itoa(grpcCode(status)))
		w.Header().Set("Grpc-Accept-Encoding", "gzip,deflate,zstd,snappy")
		w.Header().Set("Grpc-Message", url.PathEscape(message))
		w.Header().Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(rpcStatus(status, message)))
		text(http.StatusOK, typeGRPC, "")(w)
	}
}
