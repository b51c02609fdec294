//go:build !nos3

package s3bucket

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/s3client"
	"github.com/weir-agent/weir/sinks/setup"
)

const (
	connectTimeout = 5 * time.Second
	// maxResponseBytes is enough for a page of a thousand names of the greatest length, each of them percent-encoded.
	maxResponseBytes = 8 << 20
	// leastResponseBytes leaves room for the text of an error.
	leastResponseBytes = 64 << 10
	// modifiedPrefix begins the tag that stands in for an ETag which a listing lacks. The object's time follows.
	modifiedPrefix = "modified at "
	// maxVersionPages limits the search for an old version.
	maxVersionPages = 1000
)

var (
	errNoETag         = errors.New("the response has no ETag: this is not an S3 server")
	errFalseCondition = fmt.Errorf("%w: 412", handoff.ErrChanged)
	errNoList         = errors.New("the response is not a listing: this is not an S3 server")
)

// bucket implements handoff.Bucket.
type bucket struct {
	opts  Options
	conns *setup.Conns
	trust *secret.Live[*tls.Config]

	// wantsBareTags is set once the server has accepted an ETag only without its quotes, as Ceph does.
	wantsBareTags atomic.Bool
	// hasVersions is set once the server has given an object a version.
	hasVersions atomic.Bool

	mu sync.Mutex
	// current is nil if the next request must read the AWS configuration.
	current *s3client.Client
	// authorities are those of Options.CAFile with which current was made.
	authorities *x509.CertPool
}

// New returns a bucket, and a function that closes its connections. It does no I/O, so that neither the server nor the
// credentials can delay or prevent a start.
func New(o Options) (_ handoff.Bucket, release func(), _ error) {
	b := &bucket{opts: o, conns: setup.NewConns(connectTimeout), trust: secret.TLS{CAFile: o.CAFile}.Follow()}
	return b, b.conns.Close, nil
}

// call makes a request. If the server refuses it for its time, the client learns the server's time, and tries again.
func (b *bucket) call(ctx context.Context, request func(*s3.Client) error) error {
	err := b.callOnce(ctx, request)
	if failed, ok := errors.AsType[*failure](err); ok && failed.isSkewed() {
		return b.callOnce(ctx, request)
	}
	return err
}

func (b *bucket) callOnce(ctx context.Context, request func(*s3.Client) error) error {
	c, err := b.client(ctx)
	if err != nil {
		return err
	}
	credentials, err := c.Credentials.Retrieve(ctx)
	if err != nil {
		b.forget(c)
		return fmt.Errorf("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or give weir a role: %w", err)
	}
	err = request(c.API)
	if err == nil {
		return nil
	}
	if _, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err); isUntrusted {
		b.forget(c) // The file that AWS_CA_BUNDLE names may have changed.
	}
	failed := explain(err, c.Region, credentials)
	isRefused := failed.status == http.StatusForbidden || failed.status == http.StatusBadRequest
	if isRefused && !failed.isSkewed() {
		b.forget(c) // The profile may have newer credentials.
	}
	return failed
}

// client follows a change of Options.CAFile. While that file is invalid, the last valid one applies.
func (b *bucket) client(ctx context.Context) (*s3client.Client, error) {
	trust, err := b.trust.Get()
	if trust == nil {
		return nil, fmt.Errorf("handoff.%w", err)
	}
	b.mu.Lock()
	current := b.current
	isOutdated := !trust.RootCAs.Equal(b.authorities)
	b.mu.Unlock()
	if current != nil && !isOutdated {
		return current, nil
	}
	if current != nil {
		b.forget(current)
	}
	fresh, err := s3client.New(ctx, s3client.Options{
		Endpoint: b.opts.Endpoint, Region: b.opts.Region, PathStyle: b.opts.PathStyle,
		Dial: b.conns.Dial, TLS: trust.Clone(), HandshakeTimeout: connectTimeout, MaxResponseBytes: maxResponseBytes,
	})
	if errors.Is(err, s3client.ErrNoRegion) {
		return nil, errors.New("no region: add ?region=NAME to handoff.url, or set AWS_REGION")
	}
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == nil {
		b.current = &fresh
		b.authorities = trust.RootCAs
	}
	return b.current, nil
}

func (b *bucket) forget(c *s3client.Client) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == c {
		b.current = nil
		c.Transport.CloseIdleConnections()
	}
}

// Put implements handoff.Bucket.
func (b *bucket) Put(ctx context.Context, name string, data []byte, c handoff.Condition) (tag string, err error) {
	if strings.HasPrefix(c.HasTag, modifiedPrefix) {
		if c.HasTag, err = b.findTag(ctx, name, c.HasTag); err != nil {
			return "", err
		}
	}
	bare := handoff.Condition{IsAbsent: c.IsAbsent, HasTag: strings.Trim(c.HasTag, `"`)}
	if b.wantsBareTags.Load() {
		c = bare
	}
	tag, err = b.put(ctx, name, data, c)
	if errors.Is(err, errFalseCondition) && bare != c {
		tag, err = b.put(ctx, name, data, bare)
		if err == nil {
			b.wantsBareTags.Store(true)
		}
	}
	return tag, err
}

// findTag returns the ETag of an object, unless that has changed since a listing gave it the stand-in.
func (b *bucket) findTag(ctx context.Context, name, standIn string) (tag string, err error) {
	listed, _ := time.Parse(time.RFC3339Nano, strings.TrimPrefix(standIn, modifiedPrefix))
	in := &s3.GetObjectInput{Bucket: &b.opts.Bucket, Key: aws.String(b.opts.Prefix + name)}
	hasChanged := false
	err = b.call(ctx, func(api *s3.Client) error {
		out, err := api.GetObject(s3client.WithMaxResponseBytes(ctx, leastResponseBytes), in)
		if err != nil {
			return err
		}
		tag = aws.ToString(out.ETag)
		// A header has only whole seconds.
		hasChanged = !listed.IsZero() && aws.ToTime(out.LastModified).Sub(listed) > time.Second
		return out.Body.Close()
	})
	if failed, ok := errors.AsType[*failure](err); hasChanged || ok && failed.isMissingObject() {
		return "", handoff.ErrChanged
	}
	return tag, err
}

// put makes one request. S3 answers a false condition with 412, a concurrent write with 409, and If-Match for a deleted
// object with 404. A server that does not implement conditions gets the object without one.
func (b *bucket) put(ctx context.Context, name string, data []byte, c handoff.Condition) (tag string, err error) {
	in := b.newPut(name, data)
	if c.IsAbsent {
		in.IfNoneMatch = aws.String("*")
	} else if c.HasTag != "" {
		in.IfMatch = &c.HasTag
	}
	err = b.call(ctx, func(api *s3.Client) error {
		in.Body = bytes.NewReader(data)
		out, err := api.PutObject(ctx, in)
		if err != nil {
			return err
		}
		if version := aws.ToString(out.VersionId); version != "" && version != "null" {
			b.hasVersions.Store(true)
		}
		tag = aws.ToString(out.ETag)
		if tag == "" {
			return errNoETag
		}
		return nil
	})
	failed, _ := errors.AsType[*failure](err)
	if failed == nil || c == (handoff.Condition{}) {
		return tag, err
	}
	switch {
	case failed.status == http.StatusPreconditionFailed:
		return "", errFalseCondition
	case failed.status == http.StatusConflict, failed.isMissingObject():
		return "", handoff.ErrChanged
	case failed.status == http.StatusNotImplemented:
		return b.put(ctx, name, data, handoff.Condition{})
	}
	return "", err
}

// newPut returns a request without its body. A bucket with Object Lock demands a checksum. MD5 is the one that the most
// servers know, but AWS's directory buckets do not.
func (b *bucket) newPut(name string, data []byte) *s3.PutObjectInput {
	in := &s3.PutObjectInput{
		Bucket: &b.opts.Bucket, Key: aws.String(b.opts.Prefix + name),
		ServerSideEncryption: types.ServerSideEncryption(b.opts.Encryption),
	}
	if b.opts.KMSKey != "" {
		in.SSEKMSKeyId = &b.opts.KMSKey
	}
	if b.isDirectoryBucket() {
		sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data))
		in.ChecksumCRC32 = aws.String(base64.StdEncoding.EncodeToString(sum))
	} else {
		sum := md5.Sum(data)
		in.ContentMD5 = aws.String(base64.StdEncoding.EncodeToString(sum[:]))
	}
	return in
}

func (b *bucket) isDirectoryBucket() bool { return strings.HasSuffix(b.opts.Bucket, "--x-s3") }

// Get implements handoff.Bucket.
func (b *bucket) Get(ctx context.Context, name string, maxBytes int64) (data []byte, tag string, err error) {
	in := &s3.GetObjectInput{Bucket: &b.opts.Bucket, Key: aws.String(b.opts.Prefix + name)}
	err = b.call(ctx, func(api *s3.Client) error {
		out, err := api.GetObject(s3client.WithMaxResponseBytes(ctx, max(maxBytes, leastResponseBytes)), in)
		if err != nil {
			return err
		}
		defer out.Body.Close()
		tag = aws.ToString(out.ETag)
		data, err = io.ReadAll(io.LimitReader(out.Body, maxBytes))
		return err
	})
	failed, _ := errors.AsType[*failure](err)
	switch {
	case failed == nil:
		return data, tag, err
	case failed.isMissingObject():
		return nil, "", handoff.ErrMissing
	}
	return nil, "", err
}

// Delete implements handoff.Bucket.
func (b *bucket) Delete(ctx context.Context, name string) error {
	in := &s3.DeleteObjectInput{Bucket: &b.opts.Bucket, Key: aws.String(b.opts.Prefix + name)}
	err := b.call(ctx, func(api *s3.Client) error {
		_, err := api.DeleteObject(ctx, in)
		return err
	})
	if failed, ok := errors.AsType[*failure](err); ok && failed.isMissingObject() {
		return nil
	}
	return err
}

// List implements handoff.Bucket. It asks for encoded names, because one with a control character would otherwise make
// the whole page invalid XML.
func (b *bucket) List(ctx context.Context, folder, token string) (page handoff.Page, err error) {
	prefix := b.opts.Prefix + folder
	in := &s3.ListObjectsV2Input{
		Bucket: &b.opts.Bucket, Prefix: &prefix, Delimiter: aws.String("/"), EncodingType: types.EncodingTypeUrl,
	}
	if token != "" {
		in.ContinuationToken = &token
	}
	err = b.call(ctx, func(api *s3.Client) error {
		out, err := api.ListObjectsV2(ctx, in)
		if err == nil {
			page, err = pageOf(out, prefix)
		}
		return err
	})
	return page, err
}

// OldVersion implements handoff.Bucket. Most roles may not list versions, and some servers cannot. That matters only if
// a write has shown that the bucket has versions.
func (b *bucket) OldVersion(ctx context.Context) (name string, err error) {
	name, err = b.findOldVersion(ctx)
	if err != nil && b.hasVersions.Load() {
		return "", fmt.Errorf("list the versions, which needs s3:ListBucketVersions: %w", err)
	}
	return name, nil
}

func (b *bucket) findOldVersion(ctx context.Context) (string, error) {
	in := &s3.ListObjectVersionsInput{Bucket: &b.opts.Bucket, Prefix: &b.opts.Prefix}
	for range maxVersionPages {
		var out *s3.ListObjectVersionsOutput
		err := b.call(ctx, func(api *s3.Client) (err error) {
			out, err = api.ListObjectVersions(ctx, in)
			if err == nil && out.IsTruncated == nil && out.Name == nil {
				return errNoList
			}
			return err
		})
		if err != nil {
			return "", err
		}
		for _, v := range out.Versions {
			name := strings.TrimPrefix(aws.ToString(v.Key), b.opts.Prefix)
			if !aws.ToBool(v.IsLatest) && strings.Contains(name, "/") {
				return name, nil
			}
		}
		if !aws.ToBool(out.IsTruncated) {
			return "", nil
		}
		in.KeyMarker = out.NextKeyMarker
		in.VersionIdMarker = out.NextVersionIdMarker
	}
	return "", fmt.Errorf("the listing has more than %d pages", maxVersionPages)
}

// pageOf converts a response. A page may have few entries or none, and still not be the last.
func pageOf(out *s3.ListObjectsV2Output, prefix string) (page handoff.Page, err error) {
	if out.IsTruncated == nil && out.KeyCount == nil && out.Name == nil {
		return page, errNoList
	}
	if aws.ToBool(out.IsTruncated) {
		page.Next = aws.ToString(out.NextContinuationToken)
		if page.Next == "" {
			return page, errors.New("the listing is truncated, and the server does not say how it continues")
		}
	}
	add := func(key *string, e handoff.Entry) {
		name := aws.ToString(key)
		if decoded, err := url.QueryUnescape(name); err == nil && out.EncodingType == types.EncodingTypeUrl {
			name = decoded
		}
		e.Name = strings.TrimPrefix(name, prefix)
		if e.Name != "" { // Some tools store an empty object for the folder itself.
			page.Entries = append(page.Entries, e)
		}
	}
	serverTime, hasServerTime := awsmiddleware.GetServerTime(out.ResultMetadata)
	for _, o := range out.Contents {
		e := handoff.Entry{Tag: aws.ToString(o.ETag), Bytes: aws.ToInt64(o.Size)}
		if e.Tag == "" {
			e.Tag = modifiedPrefix + aws.ToTime(o.LastModified).Format(time.RFC3339Nano)
		}
		if hasServerTime && o.LastModified != nil { // Otherwise the caller has to watch the object.
			e.Age = serverTime.Sub(*o.LastModified)
		}
		add(o.Key, e)
	}
	for _, p := range out.CommonPrefixes {
		add(p.Prefix, handoff.Entry{})
	}
	return page, nil
}
