//go:build !nos3

package s3sink

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// writer is a user who has only the permissions that a bucket's policy gives.
const writer = "WRITER"

func startWithWriter(t *testing.T) *s3test.Server {
	server := s3test.Start(t, "--iam-dir", t.TempDir())
	server.Admin("create-user", "--access", writer, "--secret", s3test.SecretKey, "--role", "user")
	return server
}

// allowUploads sets a policy that only lets writer upload the objects whose names match pattern.
func allowUploads(t *testing.T, server *s3test.Server, bucket, pattern string) {
	t.Helper()
	policy := fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":[%q]},`+
		`"Action":"s3:PutObject","Resource":"arn:aws:s3:::%s/%s"}]}`, writer, bucket, pattern)
	_, err := server.Client().PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: &policy})
	if err != nil {
		t.Fatal(err)
	}
}

// pausable returns a proxy for server, and a lock that pauses it between requests.
func pausable(t *testing.T, server *s3test.Server) (endpoint string, pause sync.Locker) {
	var mu sync.RWMutex
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Address})
	proxy.Transport = &http.Transport{DisableKeepAlives: true} // idle connections would outlive the test
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.RLock()
		defer mu.RUnlock()
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	return front.URL, &mu
}

func TestRecovery(t *testing.T) {
	server := startWithWriter(t)
	endpoint, pause := pausable(t, server)
	create := func(t *testing.T, bucket string) {
		server.MakeBucket(bucket)
		allowUploads(t, server, bucket, "*")
	}
	open := func(t *testing.T, prefix string) (f recoverytest.Fixture, bucket string) {
		bucket = recoverytest.Name()
		create(t, bucket)
		o := optionsFor(t, server, Options{Prefix: prefix})
		o.Endpoint, o.Bucket, o.AccessKey = endpoint, bucket, writer
		f.Sink = sinktest.Open(t, New, o)
		f.Target = "target"
		f.Stored = func(target string) (all []sinktest.Stored) {
			for _, object := range server.Objects(bucket) {
				if !strings.HasPrefix(object.Name, target+"/") {
					continue
				}
				for _, r := range s3test.Records(t, object) {
					all = append(all, sinktest.Stored{ID: r.ID, Payload: r.Payload})
				}
			}
			return all
		}
		return f, bucket
	}
	for name, tc := range map[string]struct{ prefix, other string }{
		"one prefix":           {"target/", ""},
		"prefix from the host": {"{host}/", "other"},
	} {
		t.Run("permission withdrawn/"+name, func(t *testing.T) {
			recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
				f, bucket := open(t, tc.prefix)
				f.Other = tc.other
				f.Break = func() { allowUploads(t, server, bucket, "other/*") }
				f.Restore = func() { allowUploads(t, server, bucket, "*") }
				return f
			})
		})
	}
	t.Run("bucket created again", func(t *testing.T) {
		recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
			f, bucket := open(t, "target/")
			f.Drops = true
			f.Break = func() {
				pause.Lock() // versitygw would create the bucket's directory again for an upload in progress
				defer pause.Unlock()
				if err := os.RemoveAll(filepath.Join(server.Dir, bucket)); err != nil {
					t.Fatal(err)
				}
			}
			f.Restore = func() { create(t, bucket) }
			return f
		})
	})
}
