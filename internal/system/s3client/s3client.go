//go:build !nos3

// Package s3client makes the S3 client that the S3 sink and the hand-off share. A client makes one attempt for each
// call, follows no redirect, and limits the size of a response. The nos3 build tag excludes the package.
package s3client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"
)

const (
	// fallbackRegion is the conventional default region of S3-compatible servers.
	fallbackRegion = "us-east-1"
	idleTimeout    = 30 * time.Second
	// maxIdleConnections bounds the connections kept open between calls.
	maxIdleConnections = 64
	// MaxResponseHeaderBytes bounds the header of a response.
	MaxResponseHeaderBytes = 64 << 10
	// RegionHeader is the response header in which AWS reports a bucket's region.
	RegionHeader = "X-Amz-Bucket-Region"
)

// ErrNoRegion means that neither the options nor the environment name a region, and that no endpoint is set.
var ErrNoRegion = errors.New("is not set here, in AWS_REGION or in the profile")

// Options describes a client.
type Options struct {
	Endpoint  string // empty: AWS
	Region    string // empty: that of the environment or the profile
	PathStyle bool
	// Credentials is nil for the default AWS credential chain.
	Credentials aws.CredentialsProvider

	// Dial also connects to the servers of the credential chain.
	Dial             func(ctx context.Context, network, address string) (net.Conn, error)
	TLS              *tls.Config // may be nil
	HandshakeTimeout time.Duration
	// MaxResponseBytes is where the body of a response is cut, because it is read into memory.
	MaxResponseBytes int64
}

// Client is an S3 client, and what it was built from.
type Client struct {
	API         *s3.Client
	Credentials aws.CredentialsProvider
	Region      string
	Transport   *http.Transport
}

// New reads the AWS configuration, and returns a client. It does not connect.
func New(ctx context.Context, o Options) (Client, error) {
	cfg, err := config.LoadDefaultConfig(ctx, o.loadOptions()...)
	if err != nil {
		return Client{}, fmt.Errorf("load the AWS configuration: %w", err)
	}
	if cfg.Region == "" && o.Endpoint == "" {
		return Client{}, ErrNoRegion
	}
	cfg.Region = cmp.Or(cfg.Region, fallbackRegion)
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: o.Dial, TLSClientConfig: withBundle(o.TLS, cfg),
		TLSHandshakeTimeout: o.HandshakeTimeout,
		IdleConnTimeout:     idleTimeout, MaxIdleConnsPerHost: maxIdleConnections,
		MaxResponseHeaderBytes: MaxResponseHeaderBytes,
		DisableCompression:     true, ExpectContinueTimeout: time.Second,
	}
	hasAuthorities := o.TLS != nil && o.TLS.RootCAs != nil
	cfg.Credentials = WithoutOutput(cfg.Credentials)
	api := s3.NewFromConfig(cfg, func(so *s3.Options) {
		so.HTTPClient = &http.Client{
			Transport:     bufferingTransport{next: transport, maxBytes: o.MaxResponseBytes, needsTLS: hasAuthorities},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
		so.Retryer = aws.NopRetryer{} // Only the caller retries.
		so.APIOptions = append(so.APIOptions, omitAcceptEncoding)
		so.UsePathStyle = o.PathStyle
		if o.Endpoint != "" {
			so.BaseEndpoint = &o.Endpoint
		}
		// A caller that wants a checksum computes it and sends it as a header, the most widely supported form.
		so.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		so.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	})
	return Client{API: api, Credentials: cfg.Credentials, Region: cfg.Region, Transport: transport}, nil
}

// withBundle trusts the authorities that AWS_CA_BUNDLE or the profile names, unless given has its own. The SDK has put
// them into the client of the credential chain.
func withBundle(given *tls.Config, cfg aws.Config) *tls.Config {
	chain, ok := cfg.HTTPClient.(*awshttp.BuildableClient)
	if !ok || given != nil && given.RootCAs != nil {
		return given
	}
	ofChain := chain.GetTransport().TLSClientConfig
	if ofChain == nil || ofChain.RootCAs == nil {
		return given
	}
	merged := cmp.Or(given, &tls.Config{MinVersion: tls.VersionTLS12}).Clone()
	merged.RootCAs = ofChain.RootCAs
	return merged
}

func (o *Options) loadOptions() []func(*config.LoadOptions) error {
	load := []func(*config.LoadOptions) error{
		config.WithAppID("weir"),
		config.WithLogger(logging.Nop{}), // The default logger writes to stderr.
		// The credential chain gets its own client, because Options.TLS does not apply to its servers.
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
			t.DialContext = o.Dial
			t.IdleConnTimeout = idleTimeout
			t.MaxResponseHeaderBytes = MaxResponseHeaderBytes
		})),
	}
	if o.Region != "" {
		load = append(load, config.WithRegion(o.Region))
	}
	if o.Credentials != nil {
		load = append(load, config.WithCredentialsProvider(o.Credentials))
	}
	return load
}

// omitAcceptEncoding keeps the SDK from setting and signing Accept-Encoding. Google Cloud Storage
// changes that header before it verifies the signature.
func omitAcceptEncoding(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("DisableAcceptEncodingGzip") // fails only if it is absent
	return nil
}

type maxResponseKey struct{}

// WithMaxResponseBytes returns a context for requests with another limit than Options.MaxResponseBytes.
func WithMaxResponseBytes(ctx context.Context, n int64) context.Context {
	return context.WithValue(ctx, maxResponseKey{}, n)
}

// bufferingTransport reads up to maxBytes of the body before it returns a response. The SDK
// closes the request body as soon as it has the response. If the server refused the request before
// the upload finished, that would close the connection and lose the error message.
type bufferingTransport struct {
	next     http.RoundTripper
	maxBytes int64
	needsTLS bool
}

func (b bufferingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if b.needsTLS && r.URL.Scheme != "https" { // The endpoint comes from the environment or the profile.
		return nil, errors.New("ca_file is set, but the endpoint is http, which has no TLS: use https, or remove ca_file")
	}
	resp, err := b.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	ofRequest, _ := r.Context().Value(maxResponseKey{}).(int64)
	data, err := io.ReadAll(io.LimitReader(resp.Body, cmp.Or(ofRequest, b.maxBytes)))
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(data), errReader{err}), resp.Body}
	return resp, nil
}

// errReader returns err, or io.EOF if err is nil.
type errReader struct{ err error }

func (e errReader) Read([]byte) (int, error) { return 0, cmp.Or(e.err, io.EOF) }
