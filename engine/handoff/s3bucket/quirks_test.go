//go:build !nos3

package s3bucket

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/test/memorys3"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// quirk serves a request, usually through a server like AWS.
type quirk func(w http.ResponseWriter, r *http.Request, usual http.Handler)

func (q quirk) handler(t *testing.T) http.HandlerFunc {
	usual := memorys3.Start(memorys3.Options{})
	t.Cleanup(usual.Close)
	return func(w http.ResponseWriter, r *http.Request) { q(w, r, usual.Config.Handler) }
}

func refuse(w http.ResponseWriter, r *http.Request, status int, code string) {
	answers(status, "<Error><Code>"+code+"</Code></Error>")(w, r)
}

func wantsBareTags(w http.ResponseWriter, r *http.Request, usual http.Handler) {
	if tag := r.Header.Get("If-Match"); tag != "" {
		r.Header.Set("If-Match", `"`+tag+`"`)
	}
	usual.ServeHTTP(w, r)
}

func listsNoTags(w http.ResponseWriter, r *http.Request, usual http.Handler) {
	if !r.URL.Query().Has("list-type") {
		usual.ServeHTTP(w, r)
		return
	}
	listing := httptest.NewRecorder()
	usual.ServeHTTP(listing, r)
	_, _ = w.Write(regexp.MustCompile("<ETag>.*?</ETag>").ReplaceAll(listing.Body.Bytes(), nil))
}

func wantsAChecksum(w http.ResponseWriter, r *http.Request, usual http.Handler) {
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	sum := md5.Sum(body)
	if r.Method == http.MethodPut && r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]) {
		refuse(w, r, http.StatusBadRequest, "InvalidRequest")
		return
	}
	usual.ServeHTTP(w, r)
}

func wantsAKey(w http.ResponseWriter, r *http.Request, usual http.Handler) {
	const header = "X-Amz-Server-Side-Encryption"
	if r.Method == http.MethodPut && r.Header.Get(header)+" "+r.Header.Get(header+"-Aws-Kms-Key-Id") != "aws:kms alias/k" {
		refuse(w, r, http.StatusForbidden, "AccessDenied")
		return
	}
	usual.ServeHTTP(w, r)
}

func isAnHourAhead(w http.ResponseWriter, r *http.Request, usual http.Handler) {
	now := time.Now().Add(time.Hour)
	w.Header().Set("Date", now.UTC().Format(http.TimeFormat))
	signedAt, _ := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	if now.Sub(signedAt) > 15*time.Minute {
		refuse(w, r, http.StatusForbidden, "RequestTimeTooSkewed")
		return
	}
	usual.ServeHTTP(w, r)
}

func TestAClaimWorksOnServersThatDifferFromAWS(t *testing.T) {
	for name, q := range map[string]quirk{
		"bare tags": wantsBareTags, "no tags": listsNoTags, "checksum": wantsAChecksum, "key": wantsAKey,
		"clock": isAnHourAhead,
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(q.handler(t))
			defer server.Close()
			b := open(t, Options{Bucket: memorys3.Bucket, Endpoint: server.URL, Encryption: "aws:kms", KMSKey: "alias/k"})
			first, err := b.Put(t.Context(), "a.lease", []byte("owner"), handoff.Condition{IsAbsent: true})
			if err != nil {
				t.Fatal(err)
			}
			entries, _ := listAll(t, b, "")
			if entries[0].Tag == "" {
				t.Fatal("the listing has no tag")
			}
			if _, err := b.Put(t.Context(), "a.lease", []byte("heir"), handoff.Condition{HasTag: entries[0].Tag}); err != nil {
				t.Errorf("the claim: %v", err)
			}
			_, err = b.Put(t.Context(), "a.lease", []byte("late"), handoff.Condition{HasTag: first})
			if !errors.Is(err, handoff.ErrChanged) {
				t.Errorf("the renewal of a lost lease: %v", err)
			}
		})
	}
}

func TestWithoutListedTagsALaterWriteFailsTheClaim(t *testing.T) {
	b := scripted(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"of a rival"`)
		w.Header().Set("Last-Modified", "Sat, 01 Jan 2000 00:00:40 GMT")
	})
	_, err := b.Put(t.Context(), "a", nil, handoff.Condition{HasTag: modifiedPrefix + "2000-01-01T00:00:00Z"})
	if !errors.Is(err, handoff.ErrChanged) {
		t.Errorf("got %v", err)
	}
}

func TestADirectoryBucketGetsACRCInsteadOfMD5(t *testing.T) {
	in := (&bucket{opts: Options{Bucket: "a--euw1-az1--x-s3"}}).newPut("a", []byte("123456789"))
	if in.ContentMD5 != nil || in.ChecksumCRC32 == nil || *in.ChecksumCRC32 != "y/Q5Jg==" {
		t.Errorf("got %+v", in)
	}
}

func TestAPrivateAuthorityIsTrustedOnlyIfItIsNamed(t *testing.T) {
	server := httptest.NewUnstartedServer(quirk(wantsAChecksum).handler(t))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	file := sinktest.File(t, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	for _, c := range []struct{ caFile, bundle string }{{}, {caFile: file}, {bundle: file}} {
		b := open(t, Options{Bucket: memorys3.Bucket, Endpoint: server.URL, CAFile: c.caFile})
		t.Setenv("AWS_CA_BUNDLE", c.bundle)
		_, err := b.List(t.Context(), "", "")
		if isNamed := c.caFile+c.bundle != ""; isNamed != (err == nil) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestTheAuthoritiesCanBeRotated(t *testing.T) {
	server := httptest.NewUnstartedServer(quirk(wantsAChecksum).handler(t))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	right := server.Certificate().Raw
	wrong := slices.Clone(right)
	wrong[bytes.Index(right, server.Certificate().RawSubjectPublicKeyInfo)+100]++ // in the key
	file := sinktest.File(t, "")
	b := open(t, Options{Bucket: memorys3.Bucket, Endpoint: server.URL, CAFile: file})
	for i, authority := range [][]byte{wrong, right, wrong, right} {
		sinktest.WriteFile(t, file, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority})))
		if _, err := b.List(t.Context(), "", ""); bytes.Equal(authority, right) != (err == nil) {
			t.Errorf("with file %d: %v", i, err)
		}
	}
}

func TestVersionsThatCannotBeListedMatterOnlyIfTheBucketHasAny(t *testing.T) {
	for version, fails := range map[string]bool{"": false, "null": false, "3HL4kqtJ": true} {
		b := scripted(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut {
				refuse(w, r, http.StatusForbidden, "AccessDenied")
				return
			}
			w.Header().Set("ETag", `"stored"`)
			w.Header().Set("X-Amz-Version-Id", version)
		})
		if _, err := b.Put(t.Context(), "a/b", nil, handoff.Condition{}); err != nil {
			t.Fatal(err)
		}
		_, err := b.OldVersion(t.Context())
		if fails != (err != nil && strings.Contains(err.Error(), "s3:ListBucketVersions")) {
			t.Errorf("with the version %q: %v", version, err)
		}
	}
}
