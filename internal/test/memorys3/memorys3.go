// Package memorys3 is an S3 server with one bucket in memory, for tests and benchmarks that must run without a real
// one. It has the four requests of the hand-off, as AWS documents them, and verifies no signature.
package memorys3

import (
	"crypto/sha256"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

// Bucket is the name of the only bucket.
const Bucket = "bucket"

// Environment has the variables with which a client finds credentials without asking any server.
func Environment() []string {
	return []string{
		"AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=not-a-real-secret",
		"AWS_SESSION_TOKEN=", "AWS_PROFILE=", "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null",
	}
}

// Options describes a server.
type Options struct {
	Latency time.Duration // added to each request
	// PageEntries is the size of a listing's page. The default is 1,000.
	PageEntries int
}

// Server listens on the loopback interface. It is safe for concurrent use.
type Server struct {
	*httptest.Server
	opts Options

	mu      sync.Mutex
	objects map[string]object
	puts    int
}

type object struct {
	data      []byte
	tag       string
	writtenAt time.Time
}

// Start starts a server, which the caller must close.
func Start(o Options) *Server {
	if o.PageEntries == 0 {
		o.PageEntries = 1000
	}
	s := &Server{opts: o, objects: map[string]object{}}
	s.Server = httptest.NewServer(http.HandlerFunc(s.serve))
	return s
}

// Names returns the names of all objects, sorted. It leaves out those with which a weir tests the bucket, because one
// may be left by a weir that was killed at its start.
func (s *Server) Names() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	isTest := func(name string) bool { return strings.HasPrefix(path.Base(name), "weir-test.") }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.objects)), isTest)
}

// Puts returns the number of PUT requests so far.
func (s *Server) Puts() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.puts
}

// Clear deletes all objects.
func (s *Server) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.objects)
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	time.Sleep(s.opts.Latency)
	bucket, name, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	s.mu.Lock()
	status, response := s.applyLocked(w.Header(), r, bucket, name, body)
	s.mu.Unlock()
	w.WriteHeader(status)
	_, _ = w.Write(response) // The client may have gone.
}

func (s *Server) applyLocked(header http.Header, r *http.Request, bucket, name string, body []byte) (int, []byte) {
	old, exists := s.objects[name]
	wantedTag := r.Header.Get("If-Match")
	switch {
	case bucket != Bucket:
		return failure(http.StatusNotFound, "NoSuchBucket")
	case r.Method == http.MethodGet && name == "":
		return http.StatusOK, s.listLocked(r.URL.Query())
	case r.Method == http.MethodDelete:
		delete(s.objects, name)
		return http.StatusNoContent, nil
	case !exists && (r.Method == http.MethodGet || wantedTag != ""):
		return failure(http.StatusNotFound, "NoSuchKey")
	case r.Method == http.MethodGet:
		header.Set("ETag", old.tag)
		return http.StatusOK, old.data
	}
	s.puts++
	isUnwanted := exists && r.Header.Get("If-None-Match") == "*"
	hasChanged := wantedTag != "" && wantedTag != old.tag
	if isUnwanted || hasChanged {
		return failure(http.StatusPreconditionFailed, "PreconditionFailed")
	}
	stored := object{data: body, tag: fmt.Sprintf(`"%.16x"`, sha256.Sum256(body)), writtenAt: time.Now()}
	s.objects[name] = stored
	header.Set("ETag", stored.tag)
	return http.StatusOK, nil
}

func failure(status int, code string) (int, []byte) {
	return status, []byte("<Error><Code>" + code + "</Code></Error>")
}

type listing struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	EncodingType          string
	IsTruncated           bool
	NextContinuationToken string `xml:",omitempty"`
	Contents              []listedObject
	CommonPrefixes        []listedFolder
}

type listedObject struct {
	Key, ETag, LastModified string
	Size                    int
}

type listedFolder struct{ Prefix string }

// listLocked always takes the slash as the delimiter, and encodes the names.
func (s *Server) listLocked(query url.Values) []byte {
	prefix := query.Get("prefix")
	after, _ := url.QueryUnescape(query.Get("continuation-token"))
	var entries []string
	for name := range s.objects {
		rest, isInside := strings.CutPrefix(name, prefix)
		if folder, _, isDeeper := strings.Cut(rest, "/"); isDeeper {
			name = prefix + folder + "/"
		}
		if isInside && name > after {
			entries = append(entries, name)
		}
	}
	slices.Sort(entries)
	entries = slices.Compact(entries)
	page := listing{EncodingType: "url", IsTruncated: len(entries) > s.opts.PageEntries}
	if page.IsTruncated {
		entries = entries[:s.opts.PageEntries]
		page.NextContinuationToken = url.QueryEscape(entries[len(entries)-1])
	}
	for _, name := range entries {
		if name != prefix && strings.HasSuffix(name, "/") {
			page.CommonPrefixes = append(page.CommonPrefixes, listedFolder{url.QueryEscape(name)})
			continue
		}
		o := s.objects[name]
		page.Contents = append(page.Contents, listedObject{
			Key: url.QueryEscape(name), ETag: o.tag, LastModified: o.writtenAt.UTC().Format(time.RFC3339), Size: len(o.data),
		})
	}
	text, _ := xml.Marshal(page) // It has only text and numbers.
	return text
}
