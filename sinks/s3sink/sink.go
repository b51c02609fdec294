//go:build !nos3

package s3sink

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http/httptrace"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/patience"
	"github.com/weir-agent/weir/sinks/internal/renew"
	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/wab/record"
)

// Built reports whether this build includes the sink.
const Built = true

const (
	// abortTimeout bounds the time to abort a failed multipart upload, and maxAborts the number of
	// concurrent aborts. Uploads beyond these limits are left to the bucket's lifecycle rule.
	abortTimeout = 5 * time.Second
	maxAborts    = 8
	// closeTimeout bounds how long Close waits for attempts and aborts.
	closeTimeout = time.Second
)

var (
	errTimeout  = errors.New("timed out waiting for a response")
	errNoETag   = errors.New("the response has no ETag: this is not an S3 server")
	errNoUpload = errors.New("the response has no upload id: this is not an S3 server")
)

// Sink is the S3 sink. It is safe for concurrent use.
type Sink struct {
	streak renew.Streak
	opts   Options
	host   string
	enc    *encoder
	conns  *setup.Conns
	aborts chan struct{}  // semaphore for running aborts
	wg     sync.WaitGroup // attempts (added under mu, before closed is set) and the aborts they start

	mu      sync.Mutex
	current *client // nil if the next attempt must create one; guarded by mu
	closed  bool    // guarded by mu
}

var _ sinks.Sink = (*Sink)(nil)

// New validates o and the files it names, and returns the sink without connecting. The error lists
// every invalid option by its configuration key.
func New(o Options) (*Sink, error) {
	o, err := resolve(o)
	if err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil && strings.Contains(o.Prefix, "{host}") {
		return nil, fmt.Errorf("sink.s3.prefix: get host name: %w", err)
	}
	enc, err := newEncoder(&o)
	if err != nil {
		return nil, fmt.Errorf("sink.s3.compression: %w", err)
	}
	s := &Sink{
		opts: o, host: safeName(host), enc: enc, conns: setup.NewConns(o.ConnectTimeout),
		aborts: make(chan struct{}, maxAborts),
	}
	if _, err := s.client(context.Background()); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Close closes every connection within a second, so a Deliver that is still in progress returns
// Retry. It may be called more than once.
func (s *Sink) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	cut := time.AfterFunc(closeTimeout, s.conns.Close)
	s.wg.Wait()
	cut.Stop()
	s.conns.Close()
	s.replace(nil)
	return s.enc.close()
}

// Abilities implements sinks.Able.
func (s *Sink) Abilities() sinks.Abilities {
	return sinks.Abilities{ReportsProgress: true, Timeout: s.opts.Timeout}
}

// Deliver writes b as one object. See sinks.Sink.
func (s *Sink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if len(b.Records) == 0 {
		return nil
	}
	s.streak.Begin(s.closeIdle)
	if strings.Contains(s.opts.Prefix, "{host}") {
		return s.streak.End(s.deliverByHost(ctx, b))
	}
	return s.streak.End(sinks.Same(len(b.Records), s.deliver(ctx, &b)))
}

// deliverByHost writes an object for each host, because a hub's batch has the records of several.
func (s *Sink) deliverByHost(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	records := map[string][]record.Record{}
	for _, r := range b.Records {
		host := s.hostOf(&r)
		records[host] = append(records[host], r)
	}
	outcomes := map[string]sinks.Outcome{}
	last := sinks.Outcome{Verdict: sinks.Delivered}
	for host, own := range records {
		if last.Verdict == sinks.Delivered {
			part := b
			part.Records = own
			part.Key = record.BatchKey(own)
			last = s.deliver(ctx, &part)
			b.Progress()
		}
		outcomes[host] = last
	}
	out := make([]sinks.Outcome, len(b.Records))
	for i := range out {
		out[i] = outcomes[s.hostOf(&b.Records[i])]
	}
	return out
}

func (s *Sink) hostOf(r *record.Record) string {
	if r.Origin == nil {
		return s.host
	}
	if strings.Trim(r.Origin.Host, ".") == "" { // it would name another directory
		return "-"
	}
	return safeName(r.Origin.Host)
}

// closeIdle has the next call connect anew.
func (s *Sink) closeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current != nil {
		s.current.transport.CloseIdleConnections()
	}
}

func (s *Sink) deliver(parent context.Context, b *sinks.Batch) sinks.Outcome {
	s.mu.Lock()
	closed := s.closed
	if !closed {
		s.wg.Add(1)
	}
	s.mu.Unlock()
	if closed {
		return outcomeOf(setup.ErrClosed, nil)
	}
	defer s.wg.Done()
	ctx, a := patience.Begin(parent, *b, s.opts.Timeout, errTimeout)
	defer a.End()
	c, warning, err := s.attempt(ctx, a, b)
	if ctx.Err() != nil {
		// Ignore a response that raced with cancellation, and report a stable error text.
		err = context.Cause(ctx)
	}
	o := outcomeOf(err, c)
	if err == nil {
		o.Reason = warning
	}
	if o.Status == 0 {
		o = a.Mark(o)
	}
	if o.Verdict == sinks.Hold {
		s.replace(nil) // reload the credential chain and the profile's region
	}
	return o
}

// attempt writes b's object and returns a nil error once the server has stored it.
func (s *Sink) attempt(ctx context.Context, a *patience.Attempt, b *sinks.Batch) (
	c *client, warning string, err error,
) {
	if err := ctx.Err(); err != nil {
		return nil, "", err
	}
	c, err = s.client(ctx)
	if err != nil {
		return nil, "", err
	}
	if _, err := c.creds.Retrieve(ctx); err != nil {
		return c, "", &setup.ConfigError{Section: section, Err: fmt.Errorf("access_key: no credentials: %w", err)}
	}
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		a.Sending()
		a.Answered() // the previous part, if any, is stored
		a.Follow(info.Conn)
	}})
	o := object{name: s.opts.name(b, s.hostOf(&b.Records[0])), data: s.enc.object(b)}
	if s.opts.NeverOverwrite {
		warning, err = s.create(ctx, c, o)
		return c, warning, err
	}
	return c, "", s.write(ctx, c, o)
}

// object is what an attempt uploads.
type object struct {
	name string
	data []byte
	// These are set only with NeverOverwrite.
	ifNoneMatch *string
	metadata    map[string]string
}

func (s *Sink) write(ctx context.Context, c *client, o object) error {
	if int64(len(o.data)) > s.opts.MultipartBytes {
		return s.putParts(ctx, c, o)
	}
	return s.put(ctx, c, o)
}

// put writes an object with one request.
func (s *Sink) put(ctx context.Context, c *client, o object) error {
	name, data := o.name, o.data
	in := &s3.PutObjectInput{
		Bucket: &s.opts.Bucket, Key: &name, Body: bytes.NewReader(data), ContentType: aws.String(s.opts.contentType()),
		StorageClass:         types.StorageClass(s.opts.StorageClass),
		ServerSideEncryption: types.ServerSideEncryption(s.opts.Encryption), SSEKMSKeyId: s.kmsKey(),
		IfNoneMatch: o.ifNoneMatch, Metadata: o.metadata,
	}
	in.ChecksumCRC32, in.ChecksumSHA256 = s.sums(data)
	out, err := c.api.PutObject(ctx, in)
	if err == nil && aws.ToString(out.ETag) == "" {
		return errNoETag
	}
	return err
}

// putParts uploads an object sequentially in parts of MultipartBytes. The object becomes visible
// only with the final request.
func (s *Sink) putParts(ctx context.Context, c *client, o object) error {
	name, data := o.name, o.data
	created, err := c.api.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{
		Bucket: &s.opts.Bucket, Key: &name, ContentType: aws.String(s.opts.contentType()),
		ChecksumAlgorithm:    s.algorithm(),
		StorageClass:         types.StorageClass(s.opts.StorageClass),
		ServerSideEncryption: types.ServerSideEncryption(s.opts.Encryption), SSEKMSKeyId: s.kmsKey(),
		Metadata: o.metadata,
	})
	if err != nil {
		return err
	}
	if aws.ToString(created.UploadId) == "" {
		return errNoUpload
	}
	parts, err := s.sendParts(ctx, c, name, *created.UploadId, data)
	if err == nil {
		var out *s3.CompleteMultipartUploadOutput
		out, err = c.api.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{
			Bucket: &s.opts.Bucket, Key: &name, UploadId: created.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{Parts: parts}, IfNoneMatch: o.ifNoneMatch,
		})
		if err == nil && aws.ToString(out.ETag) == "" {
			err = errNoETag
		}
	}
	if err != nil {
		s.abort(ctx, c, name, *created.UploadId)
	}
	return err
}

func (s *Sink) sendParts(ctx context.Context, c *client, name, upload string, data []byte) ([]types.CompletedPart,
	error,
) {
	var parts []types.CompletedPart
	for len(data) > 0 {
		part := data[:min(int64(len(data)), s.opts.MultipartBytes)]
		data = data[len(part):]
		in := &s3.UploadPartInput{
			Bucket: &s.opts.Bucket, Key: &name, UploadId: &upload,
			PartNumber: aws.Int32(int32(len(parts) + 1)), Body: bytes.NewReader(part),
		}
		in.ChecksumCRC32, in.ChecksumSHA256 = s.sums(part)
		out, err := c.api.UploadPart(ctx, in)
		if err != nil {
			return nil, err
		}
		if aws.ToString(out.ETag) == "" {
			return nil, errNoETag
		}
		parts = append(parts, types.CompletedPart{
			ETag: out.ETag, PartNumber: in.PartNumber, ChecksumCRC32: in.ChecksumCRC32,
			ChecksumSHA256: in.ChecksumSHA256,
		})
	}
	return parts, nil
}

// abort aborts a multipart upload in the background, even if ctx is canceled. Only Close waits for
// it.
func (s *Sink) abort(ctx context.Context, c *client, name, upload string) {
	select {
	case s.aborts <- struct{}{}:
	default:
		return
	}
	s.wg.Go(func() {
		defer func() { <-s.aborts }()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		// A failure only wastes space until the bucket's lifecycle rule removes the parts.
		_, _ = c.api.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{
			Bucket: &s.opts.Bucket, Key: &name,
			UploadId: &upload,
		})
	})
}

func (s *Sink) kmsKey() *string {
	if s.opts.KMSKey == "" {
		return nil
	}
	return &s.opts.KMSKey
}

func (s *Sink) algorithm() types.ChecksumAlgorithm {
	switch s.opts.Checksum {
	case ChecksumCRC32:
		return types.ChecksumAlgorithmCrc32
	case ChecksumSHA256:
		return types.ChecksumAlgorithmSha256
	}
	return ""
}

// sums returns the configured checksum of data, encoded for its header.
func (s *Sink) sums(data []byte) (crc, sha *string) {
	switch s.opts.Checksum {
	case ChecksumCRC32:
		sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(data))
		return aws.String(base64.StdEncoding.EncodeToString(sum)), nil
	case ChecksumSHA256:
		sum := sha256.Sum256(data)
		return nil, aws.String(base64.StdEncoding.EncodeToString(sum[:]))
	}
	return nil, nil
}
