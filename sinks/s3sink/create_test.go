//go:build !nos3

package s3sink

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// A resend leaves the first object as it is, and afterwards an object has the whole batch.
func TestNeverOverwrite(t *testing.T) {
	server := startWithWriter(t)
	// A server that keeps objects in files keeps their metadata through these changes.
	cutShort := func(path string) error { return os.Truncate(path, lengthBytes) }
	for size, b := range map[string]sinks.Batch{"one request": random(3, 100), "multipart": random(6, 1<<20)} {
		for name, tc := range map[string]struct {
			writeOnly, firstWithoutSetting bool
			damage                         func(path string) error
			warning                        string
		}{
			"the same object":            {},
			"an object that is cut":      {damage: cutShort, warning: copyDiffers},
			"an object without the hash": {firstWithoutSetting: true, warning: copyDiffers},
			"no permission to read":      {writeOnly: true, warning: copyUnreadable},
		} {
			t.Run(size+"/"+name, func(t *testing.T) {
				o := optionsFor(t, server, Options{
					Prefix: "p/", Format: FormatLength, Compression: CompressionNone, MultipartBytes: minMultipartBytes,
				})
				o.Bucket = recoverytest.Name()
				server.MakeBucket(o.Bucket)
				if tc.writeOnly {
					allowUploads(t, server, o.Bucket, "*")
					o.AccessKey = writer
				}
				o.NeverOverwrite = !tc.firstWithoutSetting
				sinktest.DeliverAll(t, sinktest.Open(t, New, o), b)
				first := server.Objects(o.Bucket)[0]
				path := filepath.Join(server.Dir, o.Bucket, first.Name)
				if tc.damage != nil {
					if err := tc.damage(path); err != nil {
						t.Fatal(err)
					}
				}
				before, err := os.Stat(path)
				if err != nil {
					t.Fatal(err)
				}

				o.NeverOverwrite = true
				s := sinktest.Open(t, New, o)
				if got := s.Deliver(t.Context(), b)[0]; got.Verdict != sinks.Delivered || got.Reason != tc.warning {
					t.Errorf("the resend: %+v, want the warning %q", got, tc.warning)
				}
				after, err := os.Stat(path)
				if err != nil || !os.SameFile(before, after) || after.Size() != before.Size() {
					t.Errorf("the first object was overwritten: %v", err)
				}
				copies, _ := filepath.Glob(strings.TrimSuffix(path, ".length") + "-*.length") // the pattern is valid
				if wantCopy := tc.warning != ""; wantCopy != (len(copies) == 1) {
					t.Fatalf("copies: %v", copies)
				}
				for _, file := range copies {
					if data, err := os.ReadFile(file); err != nil || string(data) != string(first.Data) {
						t.Errorf("the copy differs from the batch: %v", err)
					}
				}
				if !tc.writeOnly {
					wantNoUploads(t, server, s)
				}
			})
		}
	}
}

// wantNoUploads checks that s has aborted the multipart uploads that it did not complete.
func wantNoUploads(t *testing.T, server *s3test.Server, s *Sink) {
	t.Helper()
	s.wg.Wait()
	in := &s3.ListMultipartUploadsInput{Bucket: &s.opts.Bucket}
	left, err := server.Client().ListMultipartUploads(t.Context(), in)
	if err != nil {
		t.Fatal(err)
	}
	if len(left.Uploads) > 0 {
		t.Errorf("%d uploads are not finished", len(left.Uploads))
	}
}

// Each case lists the answers to the requests that write an object or look it up, in order.
func TestNeverOverwriteResponses(t *testing.T) {
	type answer struct {
		status int
		code   string
	}
	stored, exists := answer{200, ""}, answer{412, "PreconditionFailed"}
	for name, tc := range map[string]struct {
		answers       []answer
		want          sinks.Verdict
		onlyMultipart bool
	}{
		"a new object":              {answers: []answer{stored}, want: sinks.Delivered},
		"a concurrent write":        {answers: []answer{{409, "ConditionalRequestConflict"}}, want: sinks.Retry},
		"412 for every name":        {answers: []answer{exists, {404, ""}, exists}, want: sinks.Hold},
		"412, and reading denied":   {answers: []answer{exists, {403, ""}, exists}, want: sinks.Hold},
		"the lookup fails":          {answers: []answer{exists, {503, ""}}, want: sinks.Retry},
		"the copy fails":            {answers: []answer{exists, {403, ""}, {500, "InternalError"}}, want: sinks.Retry},
		"the object is deleted":     {answers: []answer{exists, {404, ""}, stored}, want: sinks.Delivered},
		"412 without a body":        {answers: []answer{{412, ""}, {403, ""}, stored}, want: sinks.Delivered},
		"the header is unsupported": {answers: []answer{{501, "NotImplemented"}}, want: sinks.Hold},
		"an error in a 200": {
			answers: []answer{{200, "PreconditionFailed"}, {403, ""}, stored}, want: sinks.Delivered,
			onlyMultipart: true,
		},
	} {
		for multipart, b := range map[bool]sinks.Batch{false: random(1, 10), true: random(1, minMultipartBytes)} {
			if tc.onlyMultipart && !multipart {
				continue
			}
			t.Run(fmt.Sprintf("%s, multipart %t", name, multipart), func(t *testing.T) {
				var mu sync.Mutex
				left := tc.answers // guarded by mu
				o := Options{
					Format: FormatLength, Compression: CompressionNone, MultipartBytes: minMultipartBytes,
					NeverOverwrite: true,
				}
				s := scripted(t, o, func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body) // a failure shows in the outcome
					w.Header().Set("ETag", `"e"`)
					query := r.URL.Query()
					isStep := query.Has("uploads") || query.Has("partNumber") || r.Method == http.MethodDelete
					createsObject := !isStep && r.Method != http.MethodHead
					if conditional := r.Header.Get("If-None-Match") == "*"; conditional != createsObject {
						t.Errorf("%s %s: If-None-Match is %q", r.Method, r.URL, r.Header.Get("If-None-Match"))
					}
					if isStep {
						fmt.Fprint(w, "<R><UploadId>u</UploadId></R>")
						return
					}
					mu.Lock()
					defer mu.Unlock()
					if len(left) == 0 {
						t.Errorf("an extra request: %s %s", r.Method, r.URL)
						return
					}
					next := left[0]
					left = left[1:]
					w.WriteHeader(next.status)
					if next.code != "" {
						fmt.Fprint(w, errorXML(next.code, "no"))
					} else if next == stored {
						fmt.Fprint(w, "<R><ETag>e</ETag></R>")
					}
				})
				got := s.Deliver(t.Context(), b)[0]
				mu.Lock()
				defer mu.Unlock()
				if got.Verdict != tc.want || len(left) > 0 {
					t.Errorf("got %+v with %d answers left, want %v", got, len(left), tc.want)
				}
			})
		}
	}
}

// Some servers refuse the header, and a resend repairs a damaged object.
func TestOverwritingIsTheDefault(t *testing.T) {
	s := scripted(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-None-Match") != "" || r.Header.Get("X-Amz-Meta-"+hashKey) != "" {
			t.Errorf("headers: %v", r.Header)
		}
		w.WriteHeader(http.StatusPreconditionFailed)
	})
	wantOutcome(t, s, sinktest.BatchOf("a"), sinks.Hold, "412")
}
