package httpsource

import (
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

// grpcPrefixBytes is the length of what precedes a gRPC message: whether it is compressed, and its size.
const grpcPrefixBytes = 5

// unframe returns the message of a gRPC call, and changes h to describe it as the body of an HTTP request.
func unframe(body []byte, h http.Header) ([]byte, error) {
	if len(body) < grpcPrefixBytes || body[0] > 1 ||
		int64(binary.BigEndian.Uint32(body[1:])) != int64(len(body)-grpcPrefixBytes) {
		return nil, refuse(http.StatusInternalServerError, "the call does not have exactly one message")
	}
	if body[0] == 1 && storedhttp.IsPlain(h.Get("Grpc-Encoding")) {
		return nil, refuse(http.StatusInternalServerError, "the message is compressed, but grpc-encoding does not say how")
	}
	h.Set("Content-Type", typeProtobuf)
	if h.Del("Content-Encoding"); body[0] == 1 {
		h.Set("Content-Encoding", h.Get("Grpc-Encoding"))
	}
	for name := range h {
		if strings.HasPrefix(name, "Grpc-") {
			delete(h, name)
		}
	}
	return body[grpcPrefixBytes:], nil
}

// grpcReply returns a successful response with an encoded message.
func grpcReply(message string) reply {
	prefix := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))
	return func(w http.ResponseWriter) {
		w.Header().Set("Trailer", "Grpc-Status")
		w.Header()["Content-Length"] = nil // some clients take the end of the body for the end of the call
		text(http.StatusOK, typeGRPC, string(prefix)+message)(w)
		w.Header().Set("Grpc-Status", "0")
	}
}

// hasExpired reports whether r is a call whose timeout is shorter than the time that it has taken.
func hasExpired(r *http.Request, taken time.Duration) bool {
	value := r.Header.Get("Grpc-Timeout")
	if value == "" || !isGRPC(r) {
		return false
	}
	units := map[byte]string{'H': "h", 'M': "m", 'S': "s", 'm': "ms", 'u': "us", 'n': "ns"}
	last := len(value) - 1
	timeout, err := time.ParseDuration(value[:last] + units[value[last]])
	return err == nil && taken > timeout
}

func isHealthCheck(r *http.Request) bool {
	return isGRPC(r) && r.URL.Path == "/grpc.health.v1.Health/Check"
}

// answerHealthCheck needs no token: probes have none, and the answer tells no more than the open port.
func answerHealthCheck(w http.ResponseWriter, r *http.Request) {
	const serving = "\x08\x01"
	_, _ = io.CopyN(io.Discard, r.Body, firstBodyBytes) // an answer before its end would reset the stream
	grpcReply(serving)(w)
}
