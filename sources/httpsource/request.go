package httpsource

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/format/lines"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab/record"
)

// serve authorizes, reads and stores one request, then responds. It reports whether it has stored the request, unless
// that is a webhook.
func (s *Source) serve(w http.ResponseWriter, r *http.Request) (isStored bool) {
	memory := s.newCharge()
	defer memory.release()
	checked, err := s.receive(w, r, &memory)
	if checked != nil {
		err = s.store(w, checked)
	}
	if err != nil {
		s.turnAway(w, r, err)
	}
	return checked != nil && err == nil
}

// receive authorizes, reads and checks a request. It returns neither a write nor an error if it has responded itself.
// Except for a webhook, it changes no state of the source but the memory in use, so it may be repeated.
func (s *Source) receive(w http.ResponseWriter, r *http.Request, memory *charge) (*write, error) {
	if s.section == otlpSection && isHealthCheck(r) {
		answerHealthCheck(w, r)
		return nil, nil
	}
	if s.serveReadiness(w, r) {
		return nil, nil
	}
	delete(r.Header, storedhttp.VerifiedID)
	delete(r.Header, storedhttp.Listed)
	if s.verifier != nil {
		return nil, s.serveWebhook(w, r)
	}
	if err := s.admit(r); err != nil {
		return nil, err
	}
	if s.section == otlpSection {
		return s.receiveExport(w, r, memory)
	}
	if serveProbe(w, r) {
		return nil, nil
	}
	log, err := s.logForWrite(r)
	if err != nil {
		return nil, err
	}
	body, err := s.read(w, r, memory)
	if err != nil {
		return nil, err
	}
	return s.checkBody(r, log, body, memory)
}

// logForWrite returns the log for a request, unless the source does not store its kind.
func (s *Source) logForWrite(r *http.Request) (sources.Log, error) {
	if isGRPC(r) {
		return nil, refuse(http.StatusUnsupportedMediaType, "source.http does not take gRPC: use source.otlp")
	}
	if isQuery(r) && !s.isDeclaredWrite(r) {
		return nil, errQuery
	}
	return s.logFor(r.URL.Path)
}

// checkBody makes the records of a request whose body has been read.
func (s *Source) checkBody(r *http.Request, log sources.Log, body []byte, memory *charge) (*write, error) {
	var err error
	arrived := time.Now()
	content, encoding := body, r.Header.Get("Content-Encoding")
	if s.set.Format != FormatRequest { // first, so that max_body_bytes bounds all further work
		if content, err = s.decompressed(body, encoding, memory); err != nil {
			return nil, err
		}
		encoding = ""
	}
	reply, err := s.replyTo(r, content, encoding)
	if err != nil {
		return nil, err
	}
	var records [][]byte
	if s.set.Format == FormatRequest {
		records, err = s.requestRecord(r, body, memory)
	} else {
		records, err = s.bodyRecords(r, content, memory)
	}
	if err != nil {
		return nil, err
	}
	return &write{log: log, request: r, body: body, records: records, reply: reply, arrived: arrived}, nil
}

// logFor returns the log for the requests with a path.
func (s *Source) logFor(path string) (sources.Log, error) {
	if s.set.Route == nil {
		return s.log, nil
	}
	if log := s.set.Route(path); log != nil {
		return log, nil
	}
	return nil, refuse(http.StatusNotFound, "no sink takes this path: see sink.paths")
}

// reserve charges n more bytes to a request. A request that could never fit in the budget gets 413
// rather than 503, because retrying would not help.
func (s *Source) reserve(memory *charge, n int) error {
	if memory.bytes+n > s.set.MemoryBytes {
		return refuse(http.StatusRequestEntityTooLarge, "the request needs more than %s.memory_bytes, %d",
			s.section, s.set.MemoryBytes)
	}
	if s.unverified.take(memory, n, s.set.Timeout) {
		return nil
	}
	if memory.webhook.wasEvicted() {
		return s.refuseEvicted(memory.webhook)
	}
	return &refusal{
		status: http.StatusServiceUnavailable, text: "concurrent requests exceed " + s.section + ".memory_bytes",
		isBusy: true,
	}
}

// firstBodyBytes is the initial size of a body buffer.
const firstBodyBytes = 16 << 10

// lacksLength reports whether a request may have a body of which the server cannot find the end. HTTP/1.0 has no
// chunks, and net/http presents such a body as empty.
func lacksLength(r *http.Request) bool {
	expectsBody := r.Method == http.MethodPost || r.Method == http.MethodPut || r.Method == http.MethodPatch
	return expectsBody && !r.ProtoAtLeast(1, 1) && r.Header.Get("Content-Length") == ""
}

// read returns the body of a request. Its buffer grows as the bytes arrive.
func (s *Source) read(w http.ResponseWriter, r *http.Request, memory *charge) ([]byte, error) {
	tooLarge := func() error {
		return refuse(http.StatusRequestEntityTooLarge, "the body is larger than %s.max_body_bytes, %d",
			s.section, s.set.MaxBodyBytes)
	}
	if lacksLength(r) {
		return nil, refuse(http.StatusLengthRequired, "an HTTP/1.0 request needs a Content-Length: add it, or use HTTP/1.1")
	}
	if r.ContentLength > int64(s.set.MaxBodyBytes) {
		return nil, tooLarge()
	}
	switch {
	case memory.webhook != nil:
		defer interruptBody(memory.webhook.ctx, w)()
	case r.ProtoMajor != 1: // with HTTP/1, the connection itself stops waiting
		defer interruptBody(s.stopping, w)()
	}
	var buf []byte
	for {
		if len(buf) == cap(buf) {
			size := min(max(2*cap(buf), firstBodyBytes), s.set.MaxBodyBytes+1)
			// A declared length saves copies, but is believed only once a quarter of it has arrived.
			if r.ContentLength >= 0 && r.ContentLength < int64(max(4*len(buf), size)) {
				size = int(r.ContentLength) + 1 // one extra byte to detect EOF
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
			return nil, tooLarge()
		case err == io.EOF:
			return buf, nil
		case err != nil && s.stopping.Err() != nil:
			return nil, errStopping
		case memory.webhook.wasEvicted():
			return nil, s.refuseEvicted(memory.webhook)
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil, refuse(http.StatusRequestTimeout, "the request took longer than %s.timeout, %v",
				s.section, s.set.Timeout)
		case err != nil:
			return nil, refuse(http.StatusBadRequest, "read the body: %v", err)
		}
	}
}

// interruptBody makes the reads of a request's body fail once ctx is done. The handler must call the returned function.
func interruptBody(ctx context.Context, w http.ResponseWriter) (cancel func()) {
	interrupted := make(chan struct{})
	keep := context.AfterFunc(ctx, func() {
		defer close(interrupted)
		_ = http.NewResponseController(w).SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is closed
	})
	return func() {
		if !keep() {
			<-interrupted // w must not be used after the handler has returned
		}
	}
}

// requestRecord encodes the whole request as one record.
func (s *Source) requestRecord(r *http.Request, body []byte, memory *charge) ([][]byte, error) {
	if err := s.reserve(memory, len(body)+storedhttp.Overhead); err != nil {
		return nil, err
	}
	request := &storedhttp.Request{
		Method: r.Method, Target: r.URL.RequestURI(), Header: s.storedHeaders(r.Header), Body: body,
	}
	request.MarkListed(s.set.Headers)
	stored, err := storedhttp.Encode(request)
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
			chosen = slices.Contains(s.set.Headers, name) || name == "Content-Type" || name == "Content-Encoding" ||
				s.verifier.needs(name)
		}
		chosen = chosen || name == "Authorization" && s.set.ForwardAuthorization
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

// bodyRecords returns a decompressed body as one record, or as one record per line. It skips an
// empty body, empty lines, and the action lines of a bulk request.
func (s *Source) bodyRecords(r *http.Request, body []byte, memory *charge) ([][]byte, error) {
	if len(body) == 0 {
		return nil, nil
	}
	if s.set.Format == FormatRecord {
		return [][]byte{body}, nil
	}
	const perLine = 24 // size of a slice header
	encoding, mark := lines.Encoding{}.Detect(body)
	count := bytes.Count(body, []byte{'\n'}) + bytes.Count(body[bytes.LastIndexByte(body, '\n')+1:], []byte{'\r'}) + 1
	if err := s.reserve(memory, perLine*count+2*len(body)*(encoding.Unit()-1)); err != nil { // UTF-16 is copied
		return nil, err
	}
	// The items of a bulk request were counted by their line feeds.
	bulk := storedhttp.IsBulk(r.URL.Path)
	if bulk && encoding.Unit() == 1 && !bytes.HasSuffix(body, []byte{'\n'}) {
		body = append(body, '\n')
	}
	records := make([][]byte, 0, count)
	for line := range encoding.Split(body[mark:], true) {
		if len(line) > record.MaxBytes {
			return nil, refuse(http.StatusRequestEntityTooLarge, "a line is larger than 16 MiB in UTF-8")
		}
		if len(line) > 0 {
			records = append(records, line)
		}
	}
	if bulk {
		return documents(records), nil
	}
	return records, nil
}

// decompressed decompresses a body, within MaxBodyBytes and the memory budget.
func (s *Source) decompressed(body []byte, encoding string, memory *charge) ([]byte, error) {
	if storedhttp.IsPlain(encoding) {
		return body, nil
	}
	in, err := decompress(body, encoding)
	if err != nil {
		return nil, err
	}
	return s.readDecompressed(in, memory)
}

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
				"the decompressed body is larger than %s.max_body_bytes, %d", s.section, s.set.MaxBodyBytes)
		case err == io.EOF:
			return out.Bytes(), nil
		case err != nil:
			return nil, refuse(http.StatusBadRequest, "the compressed body cannot be read: %v", err)
		}
	}
}
