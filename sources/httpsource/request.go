package httpsource

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/storedhttp"
)

// refusal is the error response to a request that is not stored.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

func refuse(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

// serve authorizes, reads and stores one request, then responds.
func (s *Source) serve(w http.ResponseWriter, r *http.Request) {
	err := s.admit(r)
	if err == nil && serveProbe(w, r) {
		return
	}
	if err == nil {
		err = s.store(w, r)
	}
	if err == nil {
		return
	}
	status := http.StatusServiceUnavailable
	if known, ok := errors.AsType[*refusal](err); ok {
		status = known.status
	} else {
		s.count.failed.Add(1)
	}
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	} else {
		s.count.refused.Add(1)
	}
	http.Error(w, "weir: "+err.Error(), status)
}

// admit refuses requests that may come from a web page or that lack the token.
func (s *Source) admit(r *http.Request) error {
	site := r.Header.Get("Sec-Fetch-Site")
	if r.Header.Get("Origin") != "" || site != "" && site != "none" {
		return refuse(http.StatusForbidden, "requests from web pages are not accepted")
	}
	if !s.local && !isDirectHost(r.Host) {
		return refuse(http.StatusMisdirectedRequest, "send to the IP address, or to localhost, not to %.100q", r.Host)
	}
	if s.set.token().Set() {
		sum := sha256.Sum256([]byte(tokenOf(r.Header.Get("Authorization"))))
		if subtle.ConstantTimeCompare(sum[:], s.token[:]) != 1 {
			return refuse(http.StatusUnauthorized, "the Authorization header does not contain the source.http token")
		}
	}
	return nil
}

// isDirectHost reports whether a Host header is localhost or an IP address. Any other name could be
// a DNS rebinding attack.
func isDirectHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return host == "localhost" || net.ParseIP(strings.Trim(host, "[]")) != nil
}

// tokenOf returns the token in an Authorization header: the text after the scheme (Bearer, Splunk,
// ApiKey), or the basic authentication password.
func tokenOf(authorization string) string {
	scheme, token, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return token
	}
	pair, err := base64.StdEncoding.DecodeString(token)
	if err != nil {
		return ""
	}
	_, password, _ := strings.Cut(string(pair), ":")
	return password
}

// store reads and stores a request, then writes the success response.
func (s *Source) store(w http.ResponseWriter, r *http.Request) error {
	if !storedhttp.Storable(r.Method) {
		w.Header().Set("Allow", "POST, PUT, PATCH, DELETE")
		return refuse(http.StatusMethodNotAllowed, "%s is not allowed: weir only stores write requests", r.Method)
	}
	memory := charge{budget: &s.memory}
	defer memory.release()
	body, err := s.read(w, r, &memory)
	if err != nil {
		return err
	}
	reply, err := s.replyTo(r, body)
	if err != nil {
		return err
	}
	var records [][]byte
	if s.set.Format == FormatRequest {
		records, err = s.requestRecord(r, body, &memory)
	} else {
		records, err = s.bodyRecords(r, body, &memory)
	}
	if err != nil {
		return err
	}
	if err := s.storeOnce(r, body, records); err != nil {
		return err
	}
	s.count.stored.Add(1)
	s.count.records.Add(uint64(len(records)))
	reply(w)
	return nil
}

var errBusy = refuse(http.StatusServiceUnavailable, "concurrent requests exceed source.http.memory_bytes")

// reserve charges n more bytes to a request. A request that could never fit in the budget gets 413
// rather than 503, because retrying would not help.
func (s *Source) reserve(memory *charge, n int) error {
	if memory.bytes+n > s.set.MemoryBytes {
		return refuse(http.StatusRequestEntityTooLarge, "the request needs more than source.http.memory_bytes, %d",
			s.set.MemoryBytes)
	}
	if !memory.take(n) {
		s.count.busy.Add(1)
		return errBusy
	}
	return nil
}

// firstBodyBytes is the initial size of a body buffer.
const firstBodyBytes = 16 << 10

// read returns the body of a request. Its buffer grows as the bytes arrive.
func (s *Source) read(w http.ResponseWriter, r *http.Request, memory *charge) ([]byte, error) {
	tooLarge := refuse(http.StatusRequestEntityTooLarge, "the body is larger than source.http.max_body_bytes, %d",
		s.set.MaxBodyBytes)
	if r.ContentLength > int64(s.set.MaxBodyBytes) {
		return nil, tooLarge
	}
	control := http.NewResponseController(w)
	defer context.AfterFunc(s.stopping, func() {
		_ = control.SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is closed
	})()
	var buf []byte
	for {
		if len(buf) == cap(buf) {
			size := min(max(2*cap(buf), firstBodyBytes), s.set.MaxBodyBytes+1)
			if left := r.ContentLength + 1 - int64(len(buf)); r.ContentLength >= 0 && left < int64(size-cap(buf)) {
				size = len(buf) + int(left) // includes one extra byte to detect EOF
			}
			if err := s.reserve(memory, size-cap(buf)); err != nil {
				return nil, err
			}
			buf = append(make([]byte, 0, size), buf...)
		}
		n, err := r.Body.Read(buf[len(buf):cap(buf)])
		buf = buf[:len(buf)+n]
		switch {
		case len(buf) > s.set.MaxBodyBytes:
			return nil, tooLarge
		case err == io.EOF:
			return buf, nil
		case s.stopping.Err() != nil:
			return nil, refuse(http.StatusServiceUnavailable, "weir is stopping")
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil, refuse(http.StatusRequestTimeout, "the request took longer than source.http.timeout, %v",
				s.set.Timeout)
		case err != nil:
			return nil, refuse(http.StatusBadRequest, "read the body: %v", err)
		}
	}
}

// requestRecord encodes the whole request as one record.
func (s *Source) requestRecord(r *http.Request, body []byte, memory *charge) ([][]byte, error) {
	if err := s.reserve(memory, len(body)+storedhttp.Overhead); err != nil {
		return nil, err
	}
	stored, err := storedhttp.Encode(&storedhttp.Request{
		Method: r.Method, Target: r.URL.RequestURI(), Header: s.storedHeaders(r.Header), Body: body,
	})
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "%v", err)
	}
	return [][]byte{stored}, nil
}

// storedHeaders returns the request headers to store.
func (s *Source) storedHeaders(h http.Header) http.Header {
	out := http.Header{}
	for name, values := range h {
		chosen := name != "Authorization"
		if len(s.set.Headers) > 0 {
			chosen = slices.Contains(s.set.Headers, name) || name == "Content-Type" || name == "Content-Encoding"
		}
		if chosen && storedhttp.Carried(name) && !isHopByHop(h, name) {
			out[name] = values
		}
	}
	return out
}

// isHopByHop reports whether the Connection header lists name.
func isHopByHop(h http.Header, name string) bool {
	for _, value := range h["Connection"] {
		for option := range strings.SplitSeq(value, ",") {
			if strings.EqualFold(strings.TrimSpace(option), name) {
				return true
			}
		}
	}
	return false
}

// bodyRecords returns the decompressed body as one record, or as one record per line. It skips an
// empty body, empty lines, and the action lines of a bulk request.
func (s *Source) bodyRecords(r *http.Request, body []byte, memory *charge) ([][]byte, error) {
	if encoding := r.Header.Get("Content-Encoding"); !isPlain(encoding) {
		in, err := decompress(body, encoding)
		if err != nil {
			return nil, err
		}
		if body, err = s.readDecompressed(in, memory); err != nil {
			return nil, err
		}
	}
	if len(body) == 0 {
		return nil, nil
	}
	if s.set.Format == FormatRecord {
		return [][]byte{body}, nil
	}
	const perLine = 24 // size of a slice header
	if err := s.reserve(memory, perLine*(bytes.Count(body, []byte{'\n'})+1)); err != nil {
		return nil, err
	}
	lines := make([][]byte, 0, bytes.Count(body, []byte{'\n'})+1)
	for line := range bytes.SplitSeq(body, []byte{'\n'}) {
		if line = bytes.TrimSuffix(line, []byte{'\r'}); len(line) > 0 {
			lines = append(lines, line)
		}
	}
	if storedhttp.IsBulk(r.URL.Path) {
		return documents(lines), nil
	}
	return lines, nil
}

// readDecompressed reads a decompressed body, within MaxBodyBytes and the memory budget.
func (s *Source) readDecompressed(in io.Reader, memory *charge) ([]byte, error) {
	var out bytes.Buffer
	for {
		// A growing bytes.Buffer uses up to three times its length.
		if err := s.reserve(memory, firstBodyBytes*3); err != nil {
			return nil, err
		}
		_, err := io.CopyN(&out, in, firstBodyBytes)
		switch {
		case out.Len() > s.set.MaxBodyBytes:
			return nil, refuse(http.StatusRequestEntityTooLarge,
				"the decompressed body is larger than source.http.max_body_bytes, %d", s.set.MaxBodyBytes)
		case err == io.EOF:
			return out.Bytes(), nil
		case err != nil:
			return nil, refuse(http.StatusBadRequest, "the compressed body cannot be read: %v", err)
		}
	}
}
