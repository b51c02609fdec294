//go:build !nos3

package s3sink

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"

	"github.com/weir-agent/weir/sinks/setup"
)

const (
	// fallbackRegion is the conventional default region of S3-compatible servers.
	fallbackRegion = "us-east-1"
	idleTimeout    = 30 * time.Second
	// maxIdleConnections bounds the connections kept open between batches.
	maxIdleConnections = 64
	// maxResponseHeaderBytes and maxResponseBytes bound a response, which the SDK reads into
	// memory.
	maxResponseHeaderBytes = 64 << 10
	maxResponseBytes       = 1 << 20
)

// files holds the contents of the configured files and environment variables.
type files struct{ secretKey, sessionToken, authorities string }

func (o *Options) read() (files, error) {
	var f files
	var err error
	if f.secretKey, err = o.secretKey().Read(); err != nil {
		return f, &setup.ConfigError{Section: section, Err: fmt.Errorf("secret_key_file: %w", err)}
	}
	if f.sessionToken, err = o.sessionToken().Read(); err != nil {
		return f, &setup.ConfigError{Section: section, Err: fmt.Errorf("session_token_file: %w", err)}
	}
	if o.CAFile != "" {
		ca, err := setup.ReadFile(o.CAFile)
		if err != nil {
			return f, &setup.ConfigError{Section: section, Err: fmt.Errorf("ca_file: %w", err)}
		}
		f.authorities = string(ca)
	}
	return f, nil
}

// client is an S3 client built from one version of the files.
type client struct {
	files     files
	api       *s3.Client
	creds     aws.CredentialsProvider
	region    string
	transport *http.Transport
}

// client returns a client for the current contents of the files. It does not connect.
func (s *Sink) client(ctx context.Context) (*client, error) {
	f, err := s.opts.read()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	c := s.current
	s.mu.Unlock()
	if c != nil && c.files == f {
		return c, nil
	}
	c, err = s.newClient(ctx, f)
	if err != nil {
		return nil, err
	}
	s.replace(c)
	return c, nil
}

// replace sets the client for the next attempt. c may be nil.
func (s *Sink) replace(c *client) {
	s.mu.Lock()
	old := s.current
	s.current = c
	s.mu.Unlock()
	if old != nil {
		old.transport.CloseIdleConnections() // busy connections close after idleTimeout at the latest
	}
}

func (s *Sink) newClient(ctx context.Context, f files) (*client, error) {
	o := &s.opts
	tls, err := setup.TLS{CAFile: o.CAFile}.Config()
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: err}
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: s.conns.Dial, TLSClientConfig: tls,
		TLSHandshakeTimeout: o.ConnectTimeout,
		IdleConnTimeout:     idleTimeout, MaxIdleConnsPerHost: maxIdleConnections,
		MaxResponseHeaderBytes: maxResponseHeaderBytes,
		DisableCompression:     true, ExpectContinueTimeout: time.Second,
	}
	load := []func(*config.LoadOptions) error{
		config.WithAppID("weir"),
		config.WithLogger(logging.Nop{}), // the default logger writes to stderr
		// The credential chain gets its own client, because ca_file does not apply to its servers.
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
			t.DialContext, t.IdleConnTimeout = s.conns.Dial, idleTimeout
			t.MaxResponseHeaderBytes = maxResponseHeaderBytes
		})),
	}
	if o.Region != "" {
		load = append(load, config.WithRegion(o.Region))
	}
	if o.AccessKey != "" {
		load = append(load, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(o.AccessKey,
			f.secretKey, f.sessionToken)))
	}
	cfg, err := config.LoadDefaultConfig(ctx, load...)
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: fmt.Errorf("access_key: load the AWS "+
			"configuration: %w", err)}
	}
	switch {
	case cfg.Region != "":
	case o.Endpoint != "":
		cfg.Region = fallbackRegion
	default:
		return nil, &setup.ConfigError{
			Section: section,
			Err:     errors.New("region: is not set here, in AWS_REGION or in the profile"),
		}
	}
	c := &client{files: f, creds: cfg.Credentials, region: cfg.Region, transport: transport}
	c.api = s3.NewFromConfig(cfg, func(so *s3.Options) {
		so.HTTPClient = &http.Client{
			Transport:     bufferingTransport{transport},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
		so.Retryer = aws.NopRetryer{} // only the drain retries
		so.APIOptions = append(so.APIOptions, omitAcceptEncoding)
		so.UsePathStyle = o.PathStyle
		if o.Endpoint != "" {
			so.BaseEndpoint = &o.Endpoint
		}
		// The sink computes checksums itself and sends them as headers, the most widely supported
		// form.
		so.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		so.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	})
	return c, nil
}

// omitAcceptEncoding keeps the SDK from setting and signing Accept-Encoding. Google Cloud Storage
// changes that header before it verifies the signature.
func omitAcceptEncoding(stack *middleware.Stack) error {
	_, _ = stack.Finalize.Remove("DisableAcceptEncodingGzip") // fails only if it is absent
	return nil
}

// bufferingTransport reads up to maxResponseBytes of the body before it returns a response. The SDK
// closes the request body as soon as it has the response. If the server refused the request before
// the upload finished, that would close the connection and lose the error message.
type bufferingTransport struct{ next http.RoundTripper }

func (b bufferingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	resp.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(data), errReader{err}), resp.Body}
	return resp, nil
}

// errReader returns err, or io.EOF if err is nil.
type errReader struct{ err error }

func (e errReader) Read([]byte) (int, error) { return 0, cmp.Or(e.err, io.EOF) }
